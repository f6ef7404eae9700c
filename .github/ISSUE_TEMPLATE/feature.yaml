name: Feature
description: You want to do something that Blixard cannot do yet.
labels: [enhancement]
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do?
      description: Describe the task, and what you do today instead.
    validations:
      required: true
  - type: textarea
    id: proposal
    attributes:
      label: How could it look?
      description: The commands that you would like to type, or another system that does it well.
