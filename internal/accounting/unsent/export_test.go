package unsent

// ExamineParts lets a test choose whether the walsender ignores an ATTACH, which otherwise depends on the server's version.
var ExamineParts = examineParts
