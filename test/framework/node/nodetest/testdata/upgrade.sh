# Makes `kubeadm upgrade` regenerate the API server manifest by adding a flag.
kubectl --namespace kube-system get configmap kubeadm-config -o jsonpath='{.data.ClusterConfiguration}' > upgraded.yaml
sed -i '/^apiServer:/,/extraArgs:/ s/  extraArgs:/&\n  - {name: v, value: "1"}/' upgraded.yaml
kubeadm init phase upload-config kubeadm --config upgraded.yaml
kubeadm upgrade node phase control-plane --certificate-renewal=false --etcd-upgrade=false
