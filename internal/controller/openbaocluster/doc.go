// Package openbaocluster implements the OpenBaoCluster controller, which initializes each cluster
// once and then reconciles it. Only the openbao command of bao-kms-manager and tests may import
// this package. See docs/design/openbao-cluster.md.
//
// A reconciliation observes the cluster, runs the steps in steps.go in order and summarizes the
// status. Package decide chooses the next membership change, package render builds the desired
// objects, and package apply performs every Kubernetes write except the status update. A
// reconciliation acts on at most one voter and keeps no progress in memory, so the controller can
// restart at any time.
//
// A step, such as tlsReconciler, initializer, backupReconciler or sealReconciler, receives its
// inputs as arguments and returns its result. Its fields never change after construction, which
// test/architecture checks. The steps share only a clusterScope, which holds the clients and
// collects the outputs. A step may read cluster.Status, because the status is persistent: a field
// that no step has updated yet has its value from the previous reconciliation.
//
// The safety invariants of the design are enforced as follows:
//
//   - decide.InitAction prevents a second initialization, including after data loss, based on
//     uncached reads. Package render gives the initialize stanza to pod 0 only.
//   - decide.Next never chooses an action that loses quorum.
//   - Package apply writes an object only in the version whose ownership was checked.
//   - Package launcher keeps clients from initializing a node that has yet to join.
//   - operator_init.go protects the root token from loss and disclosure.
package openbaocluster

// The following RBAC markers generate config/openbao/role.yaml. The first five rules are
// cluster-wide; the others apply to the watched namespace. The controller reads the Secrets that a
// cluster refers to, and writes the certificate and root token Secrets.
//
// +kubebuilder:rbac:groups="",resources=persistentvolumes,verbs=get;list;patch
// +kubebuilder:rbac:groups=storage.k8s.io,resources=storageclasses,verbs=get
// +kubebuilder:rbac:groups=authentication.k8s.io,resources=tokenreviews,verbs=create
// +kubebuilder:rbac:groups=authorization.k8s.io,resources=subjectaccessreviews,verbs=create
// +kubebuilder:rbac:groups=kms.baokms.io,resources=kmsnodereports,verbs=list;watch
// +kubebuilder:rbac:groups=kms.baokms.io,resources=openbaoclusters,verbs=get;list;watch;patch,namespace=baokms-openbao
// +kubebuilder:rbac:groups=kms.baokms.io,resources=openbaoclusters/status,verbs=update,namespace=baokms-openbao
// +kubebuilder:rbac:groups="",resources=services;serviceaccounts,verbs=get;list;watch;create;patch,namespace=baokms-openbao
// +kubebuilder:rbac:groups="",resources=configmaps;secrets,verbs=get;list;watch;create;patch;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups="",resources=pods,verbs=list;watch;patch;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=get;list;watch;patch;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups=apps,resources=statefulsets,verbs=get;list;watch;create;patch;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups=batch,resources=cronjobs,verbs=get;list;watch;create;patch;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups=batch,resources=jobs,verbs=get;list;watch;create;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups=networking.k8s.io,resources=networkpolicies,verbs=get;list;watch;create;patch;delete,namespace=baokms-openbao
// +kubebuilder:rbac:groups=policy,resources=poddisruptionbudgets,verbs=get;list;watch;create;patch,namespace=baokms-openbao
// +kubebuilder:rbac:groups="",resources=serviceaccounts/token,resourceNames=bao-kms-openbao,verbs=create,namespace=baokms-openbao
// +kubebuilder:rbac:groups=events.k8s.io,resources=events,verbs=create;patch,namespace=baokms-openbao
// +kubebuilder:rbac:groups=coordination.k8s.io,resources=leases,verbs=get;create;update,namespace=baokms-openbao
