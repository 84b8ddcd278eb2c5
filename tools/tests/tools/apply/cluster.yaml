broker_configs:
  log.retention.ms: 30d
topics:
  - name: orders
    partitions: 3
  - name: state
    configs:
      cleanup.policy: compact
      min.cleanable.dirty.ratio: .10
groups:
  - name: billing
    configs: {consumer.session.timeout.ms: 50s}
users:
  - name: billing
    password_file: billing.password
acls:
  - principal: User:billing
    topic: ord
    pattern: prefixed
    operations: [read, DescribeConfigs]
  - {principal: "User:*", cluster: true, host: 127.0.0.9, permission: deny, operations: all}
quotas:
  - user: billing
    client_id: <default>
    producer_byte_rate: 1MiB
    request_percentage: 150.5
registry:
  compatibility: full
schemas:
  - {subject: old-value, id: 70, version: 3, type: avro, schema: '"string"'}
  - subject: money
    schema: '{"type": "fixed", "name": "Money", "size": 8}'
  - subject: orders-value
    compatibility: none
    schema: '{"type": "record", "name": "Order", "fields": []}'
  - subject: orders-value
    references: [{name: Money, subject: money}]
    schema: |
      {"type": "record", "name": "Order", "fields": [{"name": "total", "type": "Money"}]}
