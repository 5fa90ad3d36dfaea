name: Request or question
description: tidegate lacks something, or the manual does not say how to do it.
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do?
      description: Describe the task and your setup, such as the framework, and whether you use a slot or polling.
    validations:
      required: true
  - type: textarea
    id: tried
    attributes:
      label: What have you tried?
      description: Name the pages that you read, and any sentence that was wrong or unclear.
