# Each ecosystem gets one pull request a month for its minor updates and patches. A major update gets its own.
version: 2
updates:
  - package-ecosystem: gomod
    directories:
      - /
      - /examples/application
      - /test/chart
      - /test/console
      - /test/goapi
      - /test/producers/watermill
      - /test/tools
    schedule:
      interval: monthly
    groups:
      gomod:
        update-types: [minor, patch]
  - package-ecosystem: npm
    directories:
      - /examples/drizzle
      - /examples/typescript
      - /internal/operate/console/page
      - /site
    schedule:
      interval: monthly
    groups:
      npm:
        update-types: [minor, patch]
  - package-ecosystem: pip
    directories:
      - /examples/python
    schedule:
      interval: monthly
    groups:
      pip:
        update-types: [minor, patch]
  - package-ecosystem: docker
    directories:
      - /deploy
    schedule:
      interval: monthly
    groups:
      docker:
        update-types: [minor, patch]
  - package-ecosystem: docker-compose
    directories:
      - /
    schedule:
      interval: monthly
    groups:
      docker-compose:
        update-types: [minor, patch]
    ignore:
      - dependency-name: tidegate # built from the checkout
  - package-ecosystem: github-actions
    directories:
      - /
    schedule:
      interval: monthly
    groups:
      github-actions:
        update-types: [minor, patch]
