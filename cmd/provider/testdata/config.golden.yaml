# fingerprint: cfg1.IVKK8YYolrtlAVA0aLIM1mFSwI8uRSELEqTnlowbMjU
configVersion: v1alpha1
server:
  socketPath: /run/openbao-kms/kms.sock
  socketMode: "0660"
  socketGroup: "1001"
  bindSocket: afterProbes
  metricsAddress: 127.0.0.1:8081
  healthAddress: '[::1]:8082'
  reportSocketPath: ""
  reportSocketGroup: ""
  maxConcurrentStatus: 16
  maxConcurrentEncrypt: 32
  maxConcurrentDecrypt: 64
openbao:
  address: https://bao.example.org:8200
  caCertFile: /etc/openbao-kms/ca.pem
  tlsServerName: bao.example.org
  clientCertFile: ""
  clientKeyFile: ""
  instanceId: bao-prod-a
  namespace: ""
  timeout: 2s
auth:
  method: jwt
  namespace: ""
  loginBeforeTokenExpiry: 5m
  tokenRenewalIncrement: 1h
  loginTimeout: 0s
  jwt:
    mountPath: auth/jwt
    role: kms-provider
    source: file
    jwtFile: /etc/openbao-kms/jwt
    minRemainingTtl: 2m
    clockSkewLeeway: 30s
    expectedIssuer: ""
    expectedAudience: ""
    expectedSubject: ""
tpm:
  device: /dev/tpmrm0
transit:
  mountPath: transit/prod
  keyName: kms-workload-a
  keyIdScope:
    providerName: openbao-kms-workload-a
    clusterId: workload-a
    transitMountId: transit-prod-primary
    keyLineageId: 01HXEXAMPLEKEYLINEAGEID
state:
  mode: file
  path: /var/lib/openbao-kms/state/key-registry.json
bootstrap:
  graceTimeout: 1m
  retryInterval: 1s
  requireState: false
status:
  probeInterval: 30s
  deepProbeInterval: 5m
  statusMaxStaleness: 2m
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
