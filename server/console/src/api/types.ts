// The JSON of /api/v1.
export interface Page<T> {
  items: T[];
  total: number;
  next_cursor: string | null;
  warnings: string[];
}
export interface ErrorBody {
  error: { code: string; message: string };
}
export interface Session {
  principal: string | null;
  authenticated: boolean;
  login_required: boolean;
  login_available: boolean;
  token_login: boolean;
  read_only: boolean;
  node_id: number | null;
  version: string;
}
export interface Login {
  user?: string;
  password?: string;
  token?: string;
}
export interface Cluster {
  cluster_id: string;
  node_id: number;
  controller_id: number | null;
  version: string;
  metadata_version: number;
  brokers: number;
  live_brokers: number;
  topics: number;
  partitions: number;
}
export type HealthStatus = 'ok' | 'notice' | 'unknown' | 'warning' | 'critical';
export interface Health {
  status: HealthStatus;
  healthy: boolean;
  checks: HealthCheck[];
}
export interface HealthCheck {
  name: string;
  status: HealthStatus;
  findings: HealthFinding[];
}
export interface HealthFinding {
  status: HealthStatus;
  reason: string;
  remedy: string | null;
  brokers: number[];
  partition_count: number;
  partitions: string[];
}
export interface Series {
  interval_ms: number;
  samples: Sample[];
  warnings: string[];
}
export interface Sample {
  time_ms: number;
  bytes_in_per_second: number;
  bytes_out_per_second: number;
  records_in_per_second: number;
  produce_p50_ms: number | null;
  produce_p99_ms: number | null;
}
export interface BrokerSummary {
  id: number;
  address: string;
  rack: string | null;
  state: 'up' | 'down' | 'draining';
  is_controller: boolean;
  replicas: number;
  leaders: number;
  disk_total_bytes: number | null;
  disk_free_bytes: number | null;
  data_bytes: number | null;
}
export interface Reassignment {
  topic: string;
  partition: number;
  replicas: number[];
  adding: number[];
  removing: number[];
  progress: number | null;
}
export interface TopicSummary {
  name: string;
  id: string;
  internal: boolean;
  partitions: number;
  replication_factor: number;
  cleanup_policy: string | null;
  size_bytes: number | null;
  records: number | null;
  offline_partitions: number;
  under_replicated_partitions: number;
  key_index: boolean;
}
export interface NewTopic {
  name: string;
  partitions?: number;
  replication_factor?: number;
  configs?: Record<string, string>;
}
export interface PartitionCount {
  count: number;
}
export interface PartitionSummary {
  partition: number;
  leader: number | null;
  replicas: number[];
  in_sync: number[];
  offline: number[];
  start_offset: number | null;
  end_offset: number | null;
  size_bytes: number | null;
}
export interface ConfigEntry {
  name: string;
  value: string | null;
  default_value: string | null;
  source: 'topic' | 'broker' | 'cluster' | 'static' | 'default';
  read_only: boolean;
  sensitive: boolean;
  type: string;
  documentation: string | null;
}
export interface Configs {
  configs: ConfigEntry[];
}
export interface ConfigChanges {
  configs: Record<string, string | null>;
}
export interface GroupSummary {
  id: string;
  state: string;
  protocol: string;
  members: number;
  topics: string[];
  lag: number | null;
  coordinator: number;
}
export interface Group {
  warnings: string[];
  id: string;
  state: string;
  protocol: string;
  assignor: string | null;
  coordinator: number;
  lag: number | null;
  members: Member[];
  offsets: GroupOffset[];
  trend: LagSample[];
}
export interface Member {
  id: string;
  instance_id: string | null;
  client_id: string;
  host: string;
  assignment: TopicPartitions[];
}
export interface TopicPartitions {
  topic: string;
  partitions: number[];
}
export interface GroupOffset {
  topic: string;
  partition: number;
  committed: number | null;
  end_offset: number | null;
  lag: number | null;
  member_id: string | null;
}
export interface LagSample {
  time_ms: number;
  lag: number;
}
export interface OffsetReset {
  to: 'earliest' | 'latest' | 'offset' | 'timestamp' | 'shift';
  value?: number;
  topic?: string;
  partitions?: number[];
}
export interface OffsetChanges {
  applied: boolean;
  changes: OffsetChange[];
}
export interface OffsetChange {
  topic: string;
  partition: number;
  current: number | null;
  target: number;
  end_offset: number;
}
export interface Transaction {
  id: string;
  state: string;
  producer_id: number;
  producer_epoch: number;
  timeout_ms: number;
  start_time_ms: number | null;
  coordinator: number;
  topics: TopicPartitions[];
}
export interface User {
  name: string;
  mechanisms: string[];
  is_super: boolean;
}
export interface Password {
  password: string;
}
export interface Acl {
  principal: string;
  host: string;
  resource_type: 'topic' | 'group' | 'cluster' | 'transactional_id' | 'delegation_token' | 'user';
  resource_name: string;
  pattern: 'literal' | 'prefixed';
  operation: string;
  permission: 'allow' | 'deny';
}
export interface SecurityState {
  authorization: boolean;
  authentication: boolean;
}
export interface Payload {
  format: 'json' | 'text' | 'xml' | 'avro' | 'protobuf' | 'json_schema' | 'xml_schema' | 'binary';
  size: number;
  data: unknown;
  schema_id?: number;
  error?: string;
  truncated?: boolean;
  base64?: string;
}
export interface RecordView {
  partition: number;
  offset: number;
  timestamp: number;
  key: Payload | null;
  value: Payload | null;
  headers: HeaderView[];
}
export interface HeaderView {
  key: string;
  value: Payload | null;
}
export interface Records {
  records: RecordView[];
  next_cursor: string;
  previous_cursor: string | null;
  at_end: boolean;
  warnings: string[];
}
export interface SearchProgress {
  scanned_records: number;
  scanned_bytes: number;
  total_records: number;
  matches: number;
  errors: number;
  first_error: string | null;
  cursor: string;
}
export interface SearchEnd extends SearchProgress {
  reason: 'complete' | 'limit' | 'time' | 'bytes';
  used_index: boolean;
}
export interface History {
  warnings: string[];
  records: RecordView[];
  has_more: boolean;
}
export interface NewRecords {
  records: NewRecord[];
}
export interface NewRecord {
  partition?: number;
  timestamp?: number;
  key?: NewPayload | null;
  value?: NewPayload | null;
  headers?: NewHeader[];
}
export interface NewPayload {
  format: 'text' | 'json' | 'base64' | 'schema';
  data: string;
  subject?: string;
  version?: number;
  message?: string;
}
export interface NewHeader {
  key: string;
  value: string | null;
}
export interface Produced {
  results: ProducedRecord[];
}
export interface ProducedRecord {
  partition: number | null;
  offset: number | null;
  error: { code: string; message: string } | null;
}
