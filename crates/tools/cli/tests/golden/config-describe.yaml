- key: retention.ms
  value: "86400000"
  source: topic
  type: long
  read_only: false
  sensitive: false
  synonyms:
    - source: default
      key: retention.ms
      value: "7"
- key: ssl.key.password
  value: null
  source: static
  type: long
  read_only: true
  sensitive: true
  synonyms:
    - source: default
      key: ssl.key.password
      value: "7"
