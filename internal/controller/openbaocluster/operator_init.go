package openbaocluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/openbao/openbao/api/v2"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/api/v1alpha1"
	"github.com/baokms/baokms/internal/controller/openbaocluster/render"
)

// annotationInitRequested records when the controller called sys/init. It helps to diagnose a lost
// response, which also loses the root token.
const annotationInitRequested = "kms.baokms.io/init-asked"

// usesOperatorInit reports whether the controller calls sys/init. A restore always uses
// self-initialization, because the backup would invalidate the root token.
func usesOperatorInit(c *v1alpha1.OpenBaoCluster) bool {
	return c.Spec.Init.Mode == v1alpha1.InitOperator && c.Spec.Init.Restore == nil
}

// reconcileOperatorInit initializes a cluster in Operator mode by calling sys/init on its only pod.
// The root token is stored in a Secret and never appears in errors or logs.
func (in *initializer) reconcileOperatorInit(ctx context.Context, pod string) error {
	node, err := in.connector.newClient(pod, requestTimeout)
	if err != nil {
		return err
	}
	initialized, err := node.Sys().InitStatusWithContext(ctx)
	if err != nil {
		in.markUnreachable(pod, err)
		return nil
	}
	token := &corev1.Secret{}
	switch err := in.apiReader.Get(ctx, objectKey(in.cluster.Namespace, render.RootTokenSecretName(in.cluster)), token); {
	case err == nil && initialized:
		return in.sendInitRequests(ctx, node, string(token.Data[rootTokenKey]))
	case err == nil:
		in.markFalse(v1alpha1.ConditionInitialized, reasonDataLost,
			"Secret %s exists, but OpenBao is not initialized. Keep the Secret if you may restore a "+
				"previous cluster's data; otherwise delete it to continue initialization.", token.Name)
		return nil
	case !apierrors.IsNotFound(err):
		return fmt.Errorf("reading Secret %s: %w", render.RootTokenSecretName(in.cluster), err)
	}
	marker := &corev1.ConfigMap{}
	if err := in.apiReader.Get(ctx, objectKey(in.cluster.Namespace, render.InitConfigMapName(in.cluster)), marker); err != nil {
		return fmt.Errorf("reading ConfigMap %s: %w", render.InitConfigMapName(in.cluster), err)
	}
	if initialized {
		origin := "outside this controller"
		if requestedAt := marker.Annotations[annotationInitRequested]; requestedAt != "" {
			origin = "at " + requestedAt
		}
		in.markFalse(v1alpha1.ConditionInitialized, reasonRootTokenLost,
			"OpenBao was initialized %s, but the root token was not stored, so logging in is "+
				"impossible. The cluster contains no data yet. Run `kubectl -n %s annotate pvc %s %s=yes` "+
				"to restart initialization.",
			origin, in.cluster.Namespace, render.PVCName(pod), AnnotationReplace)
		return nil
	}
	if err := in.writer.Annotate(ctx, marker, annotationInitRequested, in.now().UTC().Format(time.RFC3339)); err != nil {
		return err
	}
	return in.initAndStoreRootToken(ctx, pod)
}

// initAndStoreRootToken calls sys/init once and retries storing the root token. The response is the
// only copy of the token, so the function ignores the cancellation of ctx and uses its own timeout.
func (in *initializer) initAndStoreRootToken(ctx context.Context, pod string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*initTimeout)
	defer cancel()
	node, err := in.connector.newClient(pod, initTimeout)
	if err != nil {
		return err
	}
	response, err := node.Sys().InitWithContext(ctx, &api.InitRequest{})
	if err != nil {
		return fmt.Errorf("initializing OpenBao on pod %s: %w", pod, err)
	}
	log.FromContext(ctx).Info("Initialized OpenBao storage", "pod", pod)
	for {
		err := in.applySecret(ctx, render.RootTokenSecretName(in.cluster), corev1.SecretTypeOpaque,
			map[string][]byte{rootTokenKey: []byte(response.RootToken)}, nil)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("storing the root token: %w", err)
		case <-time.After(time.Second):
		}
	}
}

// rootTokenKey is the data key in the root token Secret.
const rootTokenKey = "token"

// sendInitRequests uses the root token to configure the auth methods and send spec.init.requests,
// then completes initialization. It is safe to repeat.
func (in *initializer) sendInitRequests(ctx context.Context, node *api.Client, token string) error {
	node.SetToken(token)
	requests, err := in.buildInitRequests(ctx)
	if err != nil {
		return err
	}
	for _, r := range requests {
		_, err := node.Logical().WriteWithContext(ctx, r.Path, r.Data)
		switch {
		case err == nil:
			log.FromContext(ctx).Info("Sent initialization request", "request", r.Name, "path", r.Path)
		case strings.Contains(err.Error(), "path is already in use"):
		// An earlier attempt created the mount. OpenBao has no error code for this case.
		default:
			in.markInitializing("Request %s failed: %s. Fix spec.init.requests; the controller will retry.", r.Name, formatError(err))
			return nil
		}
	}
	health, err := node.Sys().HealthWithContext(ctx)
	if err != nil {
		return err
	}
	return in.completeInitialization(ctx, health)
}
