package nodetest

import (
	"testing"

	"github.com/baokms/baokms/test/framework/node"
)

const (
	// BucketEndpoint is the URL of the S3 server that StartBucket starts.
	BucketEndpoint = "http://10.88.200.1:8333"
	// BucketCredentials is a script line that exports the credentials of that server.
	BucketCredentials = "export AWS_ACCESS_KEY_ID=test-access-key AWS_SECRET_ACCESS_KEY=test-secret-key\n"
)

// StartBucket starts SeaweedFS with the bucket "backups" on a machine from StartMachine.
func StartBucket(t *testing.T, machine *node.Node) {
	t.Helper()
	machine.Run(t, BucketCredentials+`
		mkdir /var/lib/bucket
		weed -logtostderr server -dir=/var/lib/bucket -ip=127.0.0.1 -master.raftHashicorp -master.electionTimeout=1s \
			-master.volumeSizeLimitMB=16 -volume.max=100 -volume.minFreeSpace=0 -volume.port=9340 \
			-s3 -s3.ip.bind=0.0.0.0 -s3.port.iceberg=0 > /var/log/seaweedfs.log 2>&1 &
		until curl -s --noproxy '*' `+BucketEndpoint+`; do sleep 0.5; done
		until weed shell -master=127.0.0.1:9333 <<< s3.bucket.list | grep backups; do
			weed shell -master=127.0.0.1:9333 <<< 's3.bucket.create -name backups' || sleep 1
		done`)
}
