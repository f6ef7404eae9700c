name: Bug
description: Blixard does something wrong, or a message or document misleads.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. SECURITY.md says how to report it in private.
  - type: textarea
    id: steps
    attributes:
      label: What did you do?
      description: The commands, and what happened to the machines meanwhile.
    validations:
      required: true
  - type: textarea
    id: result
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: environment
    attributes:
      label: Where does it run?
      description: Attach the archive of `blixard node report`. It has no secrets, but it has names and addresses. If you cannot share it, give its file `versions.txt` and the output of `blixard node list`.
    validations:
      required: true
  - type: textarea
    id: explanation
    attributes:
      label: What does Blixard say about it?
      description: The output of `blixard explain vm NAME` or `blixard explain node NAME`, and the node's log. Remove names and addresses that are private.
      render: text
