# An openbao-kubernetes-kms configuration that sets every field available with JWT file authentication.
configVersion: v1alpha1
server:
  socketPath: $SOCKET
  socketMode: "0660"
  socketGroup: "$GROUP"
  metricsAddress: "127.0.0.1:8081"
  healthAddress: "127.0.0.1:8082"
  maxConcurrentStatus: 16
  maxConcurrentEncrypt: 32
  maxConcurrentDecrypt: 64
openbao:
  address: $ADDRESS
  namespace: ""
  caCertFile: $CA
  tlsServerName: $SERVER_NAME
  timeout: 2s
  instanceId: bao-prod-a
auth:
  method: jwt
  loginBeforeTokenExpiry: 5m
  tokenRenewalIncrement: 1h
  loginTimeout: 0s
  jwt:
    source: file
    mountPath: $LOGIN
    role: $ROLE
    jwtFile: $JWT
    minRemainingTtl: 2m
    clockSkewLeeway: 30s
    expectedIssuer: $ISSUER
    expectedAudience: [other-audience, $AUDIENCE]
    expectedSubject: $SUBJECT
transit:
  mountPath: $MOUNT
  keyName: $KEY
  keyIdScope:
    providerName: openbao-kms-workload-a
    clusterId: workload-a
    transitMountId: transit-prod-primary
    keyLineageId: "01HXEXAMPLEKEYLINEAGEID"
bootstrap:
  graceTimeout: 60s
  retryInterval: 5s
status:
  probeInterval: 30s
  deepProbeInterval: 5m
  statusMaxStaleness: 2m
state:
  path: $STATE
rotation:
  mode: observed
  activationDelay: 2m
  requireStableObservationCount: 3
  rejectVersionRollback: true
logging:
  level: info
  format: json
  logOpenBaoRequestIDs: true
  debugCorrelation:
    enabled: false
    ttl: 15m
    incidentId: ""
