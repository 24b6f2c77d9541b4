# Sets up the network and the administrator's tools. Of the project's files, only dist/ remains.
hostname workstation
ip link add lan up address 02:00:00:00:00:01 type bridge
ip addr add 10.88.0.1/16 dev lan

mkdir -p ~/.ssh ~/work
ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
printf '%s\n' 'User admin' 'StrictHostKeyChecking accept-new' 'LogLevel ERROR' > ~/.ssh/config

rm bao-kms-provider bao-kms-manager
mv release ~/work/dist
cp ca.pem ~/work
