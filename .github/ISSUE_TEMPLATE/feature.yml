name: Something is missing
description: Gantry or its manual lacks something that you need.
labels: [enhancement]
body:
  - type: textarea
    id: job
    attributes:
      label: What do you want to do?
      description: Describe the job, and how you do it today. If Apache RocketMQ can do it, name the feature and the version.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Output of gantry version
