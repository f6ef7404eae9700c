groups:
  - id: registry.blixard.notifier
    type: attribute_group
    display_name: Blixard notifier attributes
    brief: Describes the messages of notifiers.
    attributes:
      - id: blixard.notifier.result
        stability: development
        brief: How an attempt to send a message has ended.
        type:
          members:
            - { id: sent, value: sent, brief: The receiver has accepted it., stability: development }
            - { id: failed, value: failed, brief: The receiver was away or has refused it., stability: development }

  - id: metric.blixard.notifier.attempts
    type: metric
    metric_name: blixard.notifier.attempts
    stability: development
    brief: Attempts of this server to send a message or a ping to the receiver of a notifier.
    instrument: counter
    unit: "{attempt}"
    attributes:
      - { ref: blixard.notifier.result, requirement_level: required }
