/** Inspects a host, and installs the package on it. */
import type { DebianPackage } from '../../../lib/os/debian-package.ts'
import { connect, type RunScript, type SshContext } from './ssh.ts'

/**
 * What INSPECT prints. `version` is that of a completely installed package. `server` is set if that service is enabled,
 * and `admin` once it has started. `machine` and `ca` (Base64) are the name and the fleet that the host has joined with.
 */
type Facts = Partial<Record<'name' | 'arch' | 'version' | 'etcd' | 'server' | 'admin' | 'machine' | 'ca', string>>
export type Host = Readonly<Facts & { target: string; address: string; run: RunScript }>

export const ADMIN_KUBECONFIG = '/var/lib/flotilla/kubeconfig'
/** A step that has begun is completed after Ctrl-C or a lost connection, so the next run waits for it. */
export const EXCLUSIVE = `exec 9>/run/flotilla-machine-add.lock
flock -n 9 || { progress 'waiting for an earlier run to finish'; flock 9; }\n`

const INSPECT = String.raw`[ -d /run/systemd/system ] || fail 'this host does not run systemd'
command -v dpkg >/dev/null || fail 'this host has no dpkg: unpack the archive on it, and use "flotilla join"'
${EXCLUSIVE}printf '%s\n' "name=$(uname -n)" "arch=$(dpkg --print-architecture)" "etcd=$(command -v etcd)"
dpkg-query --status flotilla | sed -n '/^Status: [a-z]* ok installed$/,$s/^Version: /version=/p'
if systemctl --quiet is-enabled flotilla-server; then echo server=yes; admin=$(ls ${ADMIN_KUBECONFIG} || true); fi
echo "admin=$admin"
cat /etc/flotilla/kubeconfig $admin | sed -n 's/^- name: "machine:\(.*\)"$/machine=\1/p; s/^ *certificate-authority-data: /ca=/p'`

/** apt's output goes to a variable, so a closed connection cannot interrupt dpkg. DPkg::Lock::Timeout misses "update". */
const INSTALL = `export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
retry() {
  until log=$("$@" 2>&1 </dev/null 9>&-); do
    lock=$(echo "$log" | grep -m 1 -E 'Could not get lock|lock was locked by') || return 1
    [ $((timeout -= 5)) -ge 0 ] || fail 'another package manager is running: retry later, or raise --lock-timeout' "$lock"
    [ "$lock" = "$reported" ] || progress "waiting for another package manager: $lock"
    reported=$lock; sleep 5; printf . # fails if the user has left
  done
}
free=$(df -BM --output=avail /usr /var/lib /var/tmp | tr -d ' M' | sed 1d | sort -n | head -n 1)
[ "$free" -ge "$needed" ] || fail "the disk is full: /usr and /var need $needed MiB of free space, but one has $free MiB"
directory=$(mktemp -d /var/tmp/flotilla-package.XXXXXX); chmod 755 "$directory"
trap 'rm -rf "$directory"' EXIT; trap 'exit 1' HUP PIPE TERM
if [ -n "$sha256" ]; then
  progress 'copying the package'; cat >"$directory/flotilla.deb"; packages="$packages $directory/flotilla.deb"
  echo "$sha256  $directory/flotilla.deb" | sha256sum --check --status || fail 'the package was damaged in transit'
fi
progress 'running apt'
retry apt-get -q update || progress 'warning: "apt-get update" failed, so the existing package lists are used'
retry dpkg --force-confold --configure --pending || true
retry apt-get -qy --no-remove --reinstall --install-recommends -o Dpkg::Options::=--force-confold install $packages || failed=yes
case $packages in etcd-server*) systemctl --quiet disable --now etcd 2>/dev/null || true ;; esac
[ -z "$failed" ] || fail 'apt failed:' "$(echo "$log" | grep -E '^(E|dpkg|dpkg-deb): |Depends:|No space' | head -n 7)"
for program in docker nft haproxy; do command -v $program >/dev/null || missing="$missing $program"; done
[ -z "$missing" ] || progress "warning: apt did not provide$missing; Pods need docker, Services nft and Ingresses haproxy"`

export async function inspectHost(target: string, context: SshContext): Promise<Host> {
  const connection = await connect(target, context)
  const facts = [...(await connection.run(INSPECT)).matchAll(/^(\w+)=(.+)$/gm)].map(([, name, value]) => [name, value])
  return { ...Object.fromEntries(facts), ...connection, target }
}

export async function installPackages(host: Host, deb: DebianPackage | undefined, etcd: boolean, lockMs: number) {
  const neededMiB = deb ? Math.ceil((deb.content.length + deb.installedBytes) / 2 ** 20) : 1
  const limits = `needed=${neededMiB} timeout=${Math.ceil(lockMs / 1000)}`
  const packages = `sha256=${deb?.sha256 ?? ''} packages=${etcd ? 'etcd-server' : ''}`
  await host.run(`${EXCLUSIVE}${limits} ${packages}\n${INSTALL}`, deb?.content)
}
