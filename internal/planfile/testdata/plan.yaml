apiVersion: kms.baokms.io/v1alpha1
kind: KMSRotationPlan
metadata:
  name: main
spec:
  providerName: workload-a
  # Generated; do not edit. Merging this section approves the removal of old key
  # versions. Afterward, run this command as root on one node at a time:
  #   bao-kms-provider retire-versions --apply --plan FILE
  # For nodes marked inMemory, set state.retiredBefore to beforeVersion instead.
  retirement:
    # The nodes stop decrypting with all Transit key versions below this one.
    beforeVersion: 3
    plannedAt: "2026-11-30T06:15:00Z"
    # Why no backup needs those versions. Only the reviewer can confirm this.
    backups: CHG-1043
    # The key versions that stored objects (live) and their older revisions (retained)
    # need. Confirm that there is one scan for each etcd cluster of the API servers.
    scans:
      - sha256: "1111111111111111111111111111111111111111111111111111111111111111"
        revision: 1152921504606846976
        needs:
          - providerName: workload-a
            keyIDHash: key3
            transitVersion: 3
            resource: secrets
            live: 61
            retained: 0
    # Each node applies the change only if its registry still has stateHash, and only
    # if the result has nextStateHash.
    nodes:
      - name: cp-1
        fingerprint: cfg1.a
        activeKeyIDHash: key3
        removedVersions: [1, 2]
        stateHash: sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
        nextStateHash: sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
    # Detects edits to this section. Comments and formatting do not affect it.
    digest: sha256:4191b04d55b381711a7d6ddc0d8b2e2895275f34276ef4d315d8bee178d1bf67
