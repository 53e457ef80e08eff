#!/usr/bin/env bash
# Usage: tests/kubernetes/run.sh
#
# Tests the Helm chart on a real single-machine Kubernetes cluster, with images of the programs that scripts/build has built. Requires root.
# Debian does not have Kubernetes, so put kube-apiserver, kube-controller-manager, kube-scheduler, kubelet, kubectl and helm in PATH.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$root/tests/containers/images.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
for program in kube-apiserver kube-controller-manager kube-scheduler kubelet kubectl helm; do
  command -v $program >/dev/null || { echo "skipped: $program is not in PATH"; exit 77; }
done
export PYTHONDONTWRITEBYTECODE=1 LAPSE_BUILD=${LAPSE_BUILD:-$root/build}
[[ -x $LAPSE_BUILD/client/lapse && -x $LAPSE_BUILD/node/lapsed ]] || die "$LAPSE_BUILD has no Lapse; build it: scripts/build"
images_begin
install_missing etcd-server containerd containernetworking-plugins dnsmasq-base busybox-static curl jq openssl \
  prometheus python3-yaml

run_pytest "$root/tests/kubernetes/test_five_nodes.py"

LAPSE_IMAGES=$(mktemp -d)
export LAPSE_IMAGES
trap 'rm -rf "$LAPSE_IMAGES"' EXIT
node=localhost/lapse-test-node enforcement=localhost/lapse-test-enforcement:1 busybox=localhost/lapse-test-busybox:1
say "building the images"
{
  images_build node $node:1 "$LAPSE_BUILD"
  images_build enforcement $enforcement "$LAPSE_BUILD"
  podman tag $node:1 $node:2
  tar -C /bin -c busybox | podman import --quiet --change 'CMD ["/busybox", "sleep", "inf"]' - $busybox
  podman save --quiet --multi-image-archive --output "$LAPSE_IMAGES/images.tar" $node:1 $node:2 $enforcement $busybox
  podman rmi $node:1 $node:2 $enforcement $busybox
} >/dev/null
run_pytest "$root/tests/kubernetes/test_chart.py" --exitfirst
