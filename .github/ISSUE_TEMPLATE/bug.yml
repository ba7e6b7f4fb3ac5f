name: Something does not work
description: A server, command or client fails, or does something else than the manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Do not report a vulnerability here; the Security tab says how. Remove passwords and private data from what you paste.
        If a store may be damaged, keep a copy of its directory before you repair it.
  - type: textarea
    id: problem
    attributes:
      label: What happened?
      description: Say what you did, what you expected, and what you got. Add the lines of the server's log from that time.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Output of gantry version
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of gantry doctor
      description: Run `gantry doctor` while the problem lasts. It changes nothing. If the server does not start, paste its error instead.
      render: text
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Your setup
      description: Name the client library and its version, the operating system, the number of brokers and replicas, and the settings that you have changed.
