#!/usr/bin/env bash
# build.sh DIRECTORY REGISTRY: builds Kubernetes' e2e.test, agnhost and nonewprivs from Debian 12's source package, and
# unpacks the matching kubectl, all into DIRECTORY/bin. Continues after an interruption, and does nothing if this
# version of the script has built them. Requires apt and micromamba.
set -euo pipefail
mkdir -p "$1/bin"
WORK=$(realpath "$1") REGISTRY=$2 HERE=$(dirname "$(realpath "$0")")
SOURCE=$WORK/gopath/src/k8s.io/kubernetes
RECIPE=$(cat "$HERE/build.sh" "$HERE/trim.go" - <<<"$REGISTRY" | sha256sum)

is_current() { grep -qsxF "$RECIPE" "$1"; }

download_source() {
  mkdir -p "$WORK/apt/lists/partial" "$WORK/apt/cache" && cd "$WORK/apt"
  apt-get indextargets --no-release-info --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' |
    awk '$2 == "bookworm" && $3 == "main" && !n++ { print "deb-src", $0; print "deb", $0 }' >sources.list
  [ -s sources.list ] || { echo 'apt has no source for "bookworm main"' >&2; exit 2; }
  local apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD/cache")
  "${apt[@]}" update
  "${apt[@]}" source --download-only kubernetes
  "${apt[@]}" download kubernetes-client
  dpkg-deb -x kubernetes-client_*.deb client && cp client/usr/bin/kubectl "$WORK/bin/"
  rm -rf "$SOURCE" && mkdir -p "$SOURCE" && tar xf kubernetes_*.orig.tar.gz -C "$SOURCE" --strip-components=1
}

# The test of a pod's lifecycle reads the status and replaces it, and races with the node's own update. Kubernetes
# fixed that by retrying on a conflict, in its pull request 103427.
retry_status_update() {
  sed -i -E \
    -e 's#"k8s.io/client-go/dynamic"#&; "k8s.io/client-go/util/retry"#' \
    -e 's/ginkgo.By\("getting the PodStatus"\)/&; var podStatusUpdate *v1.Pod; err = retry.RetryOnConflict(retry.DefaultRetry, func() error {/' \
    -e 's/podStatusUpdate, err := (.*UpdateStatus.*)/podStatusUpdate, err = \1; return err })/' \
    -e 's/(podStatusFieldPatchCount(Total)?) = /\1 := /' \
    test/e2e/common/pods.go
}

# The test of the Ingress API replaces the object that its patch returned, and races with the ingress controller's
# status. Later versions of the test read the object again, and retry on a conflict.
retry_ingress_updates() {
  local declare='var ingToUpdate, statusToUpdate, updatedIngress, updatedStatus *networkingv1.Ingress'
  local read='ingClient.Get(context.TODO(), createdIngress.Name, metav1.GetOptions{}); framework.ExpectNoError(err)'
  sed -i -E \
    -e 's#"k8s.io/apimachinery/pkg/util/wait"#&; "k8s.io/client-go/util/retry"#' \
    -e "s/ginkgo.By\(\"updating\"\)/&; $declare/" \
    -e "s/(\w+ToUpdate) := patched.*/err = retry.RetryOnConflict(retry.DefaultRetry, func() error { \1, err = $read/" \
    -e 's/(updated\w+), err := (ingClient.Update.*)/\1, err = \2; return err })/' \
    test/e2e/network/ingress.go
}

adapt() {
  cd "$SOURCE"
  # Since 1.24 no ServiceAccount gets a Secret; the setup of every test would wait for one.
  sed -i 's/return len(t.Secrets) > 0, nil/return t != nil, nil/' test/e2e/framework/util.go
  retry_status_update
  retry_ingress_updates
  # No test may name a host outside the fleet.
  sed -i -E "s#\"(foo:non-existent|webserver:404)\"#\"$REGISTRY/\1\"#; s#\"[^\"]*/(gb-redisslave:nonexistent)\"#\"$REGISTRY/\1\"#" test/e2e/apps/{daemon_set,deployment}.go
  sed -i -E 's/"(foo|bar)\.example\.com/"\1.invalid.svc.cluster.local/; s/"1\.1\.1\.1"/"127.1.1.1"/' test/e2e/network/dns.go test/e2e/framework/service/jig.go
  # The rest halves the build and avoids generated files. It changes no check.
  sed -i 's/kubelet\.MaxContainerBackOff/(300 * time.Second)/g' test/e2e/common/pods.go
  sed -i 's/genericregistry\.OptimisticLockErrorMsg/"the object has been modified"/' test/e2e/kubectl/kubectl.go
  sed -i -E 's/images\.ErrImagePull\.Error\(\)/"ErrImagePull"/; s/images\.ErrImagePullBackOff\.Error\(\)/"ImagePullBackOff"/' test/e2e/common/runtime.go
  sed -i -E '\#e2e/(autoscaling|cloud|lifecycle|lifecycle/bootstrap|storage/external|ui|windows|generated)"#d; /BindataFileSource/,/^\t\}\)/d; /viperizeFlags/,/^\t\}/d' test/e2e/e2e_test.go
  sed -i -E '/auditproxy|openidmetadata/d' test/images/agnhost/agnhost.go
  rm test/e2e/viperconfig*.go
  go run "$HERE/trim.go" test/e2e{,/apimachinery,/apps,/auth,/instrumentation,/network,/node,/scheduling,/storage,/storage/utils,/storage/testsuites,/common,/kubectl,/framework/volume} \
    test/utils/crd vendor/k8s.io/apiextensions-apiserver/test/integration{,/fixtures}
  echo "$RECIPE" >.adapted
}

if is_current "$WORK/built"; then exit 0; fi
echo "building the suite in $WORK, which takes about 4 minutes of CPU time"
# The source's JSON library depends on the map layout of Go 1.17 and older.
[ -x "$WORK/go/bin/go" ] || micromamba create -q -y -p "$WORK/go" -c conda-forge go-nocgo=1.16.10
export GOROOT=$WORK/go/go GOPATH=$WORK/gopath GOCACHE=$WORK/gocache PATH=$WORK/go/bin:$PATH
export GO111MODULE=off CGO_ENABLED=0 GOFLAGS='' GOGC=400
is_current "$SOURCE/.adapted" || { download_source; adapt; }
cd "$SOURCE"
flags=(-tags providerless '-gcflags=k8s.io/...=-N -l -dwarf=false' '-ldflags=-s -w')
go test -c -vet=off "${flags[@]}" -o "$WORK/bin/e2e.test" ./test/e2e
go build "${flags[@]}" -o "$WORK/bin/" ./test/images/agnhost ./test/images/nonewprivs
sed -n "s#.*yaml:\"\(.*\)\".*#\1: $REGISTRY#p" test/utils/image/manifest.go >"$WORK/repos.yaml"
echo "$RECIPE" >"$WORK/built"
