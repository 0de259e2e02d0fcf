/**
 * What each command stores, for test/faults/power/commands.test.ts. The scripts run in order on a workstation, with
 * `set -e`. No pod runs, because Docker flushes the disk when it creates a container.
 */

export interface StoredResult {
  /** As in classes.ts. */
  readonly commands: readonly string[]
  /** A host that is created first. */
  readonly newHost?: string
  /** The machines afterward, if the command changes them. */
  readonly machines?: readonly string[]
  /** The power is cut when it exits. */
  readonly run: string
  /** Must succeed once the fleet is back. */
  readonly check: string
}

const SERVERS = ['host1', 'host2', 'host3']
const PKI = '/var/lib/flotilla/pki'
const NEXT_VERSION = '$(dpkg-deb --field dist/package/*.deb Version | awk -F. -v OFS=. "{ \\$3++; print }")'

/** Precedes every script. */
export const SHELL_FUNCTIONS = `set -e -o pipefail
on() { ssh -n "root@$1" "$2"; }
on_servers() { for host in ${SERVERS.join(' ')}; do on $host "$1"; done; }
lacks() { ! grep "$@"; }
create_files() { mkdir -p "$1/nested"; head -c 1M /dev/urandom >"$1/large"; echo "$1" >"$1/nested/small"; }
claim_has() { rm -rf exported; flotilla volume export pvc/data --to exported; diff -r "$1" exported; }
field() { grep -oP "\\"$1\\": *\\"\\K[^\\"]+" | sed -n 1p; }
unit_machine() { flotilla get unit state.service -o json | field machineName; }`

const OBJECTS = `apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {value: correct}
---
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: state.service}
spec:
  content: |
    [Service]
    StateDirectory=state
    ExecStart=/bin/sleep infinity`
const CHECK_SECRET = `flotilla get secret password -o json | grep ${btoa('correct')}`

const CLOUD_CONFIG = `#cloud-config
users: [{name: deploy}]
write_files: [{path: /etc/written, content: kept}]
runcmd: [echo kept >/var/lib/from-script]`

const SETUP: readonly StoredResult[] = [
  {
    commands: ['machine init', 'install server', 'install agent', 'join'],
    machines: SERVERS,
    run: 'flotilla machine init --lease-duration 40s root@host1 root@host2 root@host3',
    check: `on_servers 'docker info --format {{.LiveRestoreEnabled}} | grep true && ! systemctl is-enabled etcd'`,
  },
  {
    commands: ['apply', 'user create', 'user rotate', 'user remove', 'token create'],
    run: `flotilla user create anna --role view
      flotilla user rotate anna >anna.kubeconfig
      flotilla user create bert --role view
      flotilla user remove bert
      flotilla token create --description survivor
      echo '${OBJECTS}' | flotilla apply -f -`,
    check: `${CHECK_SECRET}
      flotilla get pods --kubeconfig anna.kubeconfig
      flotilla user list | lacks bert
      flotilla token list | grep survivor
      on "$(unit_machine)" 'systemctl is-active state'`,
  },
  {
    commands: ['image load'],
    run: 'flotilla image load image.tar',
    // Docker verifies the files of each layer as it saves them.
    check: `on_servers 'docker save power/loaded:1 >/dev/null'`,
  },
  {
    commands: ['machine live-restore'],
    run: `on host2 'sed -i "s/\\"live-restore\\": true/\\"debug\\": false/" /etc/docker/daemon.json && systemctl restart docker && sync -f /'
      flotilla machine live-restore host2`,
    check: `on host2 'docker info --format {{.LiveRestoreEnabled}}' | grep true`,
  },
]

const VOLUMES: readonly StoredResult[] = [
  {
    commands: ['volume import'],
    run: 'create_files first; flotilla volume import pvc/data --from first --machine host1',
    check: 'claim_has first',
  },
  {
    commands: ['volume export'],
    run: `on host3 'flotilla volume export pvc/data --to /srv/exported --kubeconfig /var/lib/flotilla/kubeconfig'`,
    check: `on host3 'cat /srv/exported/large' | cmp - first/large`,
  },
  {
    commands: ['backups enable', 'volume backup'],
    run: `flotilla backups enable $(<repository-flags)
      flotilla volume backup pvc/data -o json | field snapshotID >snapshot`,
    check: 'flotilla volume list pvc/data | grep "$(head -c 8 snapshot)"',
  },
  {
    commands: ['backups rotate-key'],
    run: 'flotilla backups rotate-key >backup.key',
    check: `on_servers "grep -qF -- '$(<backup.key)' ${PKI}/backup.key"; flotilla backups restic snapshots --no-lock`,
  },
  {
    commands: ['volume restore'],
    run: `create_files second; flotilla volume import pvc/data --from second
      flotilla volume restore pvc/data --snapshot "$(<snapshot)"`,
    check: 'claim_has first',
  },
  { commands: ['volume revert'], run: 'flotilla volume revert pvc/data', check: 'claim_has second' },
  {
    commands: ['volume move'],
    run: 'flotilla volume move pvc/data --to host2',
    check: `claim_has second; on host2 'grep second /var/lib/flotilla/agent/volumes/*/nested/small'`,
  },
  {
    commands: ['volume move'],
    run: `unit_machine >source
      on "$(<source)" 'echo kept >/var/lib/state/file && sync /var/lib/state/file'
      if [ "$(<source)" = host1 ]; then echo host2; else echo host1; fi >target
      flotilla volume move unit/state.service --to "$(<target)"`,
    check: `on "$(<target)" 'systemctl is-active state && grep kept /var/lib/state/file'`,
  },
  {
    commands: ['volume discard'],
    run: 'flotilla volume discard unit/state.service',
    check: `on "$(<source)" 'ls /var/lib' | lacks ^state`,
  },
  {
    commands: ['volume reset'],
    run: 'flotilla volume reset unit/state.service',
    check: `on "$(<target)" 'systemctl is-active state && [ ! -e /var/lib/state/file ] && grep kept /var/lib/state?*/file'`,
  },
]

const KEYS: readonly StoredResult[] = [
  {
    commands: ['secrets rotate'],
    run: 'flotilla secrets status -o json | field name >old-key; flotilla secrets rotate',
    check: `${CHECK_SECRET}; flotilla secrets status -o json | lacks -F "\\"$(<old-key)\\""`,
  },
  {
    commands: ['ca rotate'],
    run: 'flotilla ca rotate',
    check: `on_servers 'test -s ${PKI}/old-ca.key'; flotilla ca status -o json | lacks '"usesNewCA": *false'`,
  },
  {
    commands: ['ca finish'],
    run: `server=$(grep -m 1 -oP 'https://[\\d.:]+' fleet.kubeconfig)
      on host1 'cat /var/lib/flotilla/kubeconfig' | sed -E "s|https://[^ \\"]+|$server|" >fleet.kubeconfig
      flotilla ca finish`,
    check: `on_servers 'test ! -e ${PKI}/old-ca.key'; ${CHECK_SECRET}`,
  },
]

const HOST_CHANGES: readonly StoredResult[] = [
  {
    commands: ['machine add'],
    newHost: 'host4',
    machines: [...SERVERS, 'host4'],
    run: 'flotilla machine add root@host4',
    check: `on host4 'docker info --format {{.LiveRestoreEnabled}}' | grep true`,
  },
  {
    commands: ['machine remove', 'uninstall'],
    machines: SERVERS,
    run: `flotilla machine remove host4; on host4 'flotilla uninstall'`,
    check: `flotilla machine list | lacks host4; on host4 '! systemctl is-enabled flotilla-agent'`,
  },
  {
    // On the removed host, where no other writer commits the file system's journal.
    commands: ['backup', 'restore'],
    run: `flotilla backup fleet.backup; scp fleet.backup root@host4:/srv/
      on host4 'apt-get -qq install etcd-server && systemctl disable --now etcd && sync -f /'
      on host4 'flotilla restore /srv/fleet.backup --data-dir /var/lib/restored --store etcd --cluster-init'`,
    check: `on host4 'flotilla backup /srv/again.backup --data-dir /var/lib/restored'`,
  },
  {
    commands: ['cloud-config apply'],
    run: `on host4 "echo '${CLOUD_CONFIG}' | flotilla cloud-config apply -"`,
    check: `on host4 'grep kept /etc/written && grep kept /var/lib/from-script && test -s ~deploy/.bashrc'`,
  },
  {
    commands: ['upgrade'],
    run: `echo ${NEXT_VERSION} >version
      dpkg-deb --raw-extract dist/package/*.deb tree
      sed -i "s/^Version: .*/Version: $(<version)/" tree/DEBIAN/control
      sed -i -E "s/(name:.flotilla.,version:.)[0-9.]+/\\1$(<version)/" tree/usr/lib/flotilla/dist/*.js dist/*.js
      dpkg-deb --build --root-owner-group -Zzstd -z1 tree next.deb
      flotilla upgrade next.deb --soak 2s`,
    check: `on_servers "test ! -e /etc/systemd/system/flotilla-upgrade.service && flotilla --version | grep -F $(<version)"`,
  },
]

export const STORED_RESULTS: readonly StoredResult[] = [...SETUP, ...VOLUMES, ...KEYS, ...HOST_CHANGES]

/** Their result is in the store, like that of `apply`, and the fleet derives everything else from it. */
export const STORE_ONLY_COMMANDS = [
  ...['delete', 'undo', 'restart', 'expose', 'start', 'stop', 'load', 'unload', 'image remove', 'token delete'],
  ...['set application', 'set requests', 'set limits', 'set probe', 'set replicas', 'set spread', 'set budget'],
  ...['set failover', 'set isolation'],
  ...['volume check', 'volume accept', 'volume schedule', 'backups disable', 'notify add', 'notify remove'],
  ...['ingress add-class', 'ingress exclude', 'ingress include', 'network set', 'discovery new'],
  ...['ingress dns add', 'ingress dns remove', 'ingress dns set-address'],
  ...['acme enable', 'acme disable', 'acme zone set', 'acme zone remove', 'etcd remove', 'etcd defrag', 'etcd disarm'],
  ...['compose up', 'compose down', 'compose restart', 'compose stop', 'compose start', 'compose scale'],
  ...['compose pull', 'compose rollback'],
  ...['cordon', 'uncordon', 'drain', 'rebalance', 'reboot'],
  ...['update window', 'update pause', 'update resume', 'update approve', 'update rollback'],
  ...['legacy-clients allow', 'legacy-clients deny', 'fleet-socket enable', 'fleet-socket disable'],
]

/** They run or signal a process, and acknowledge no stored result. */
export const PROCESS_COMMANDS = [
  ...['up', 'down', 'console', 'server', 'controllers', 'agent', 'dns', 'exec', 'reload', 'kill', 'lock', 'elect'],
  ...['notify test', 'backups restic', 'os run', 'compose exec', 'compose run'],
]

/** They write files, but no test cuts the power after them. */
export const UNCUT_COMMANDS = [
  ...['os build', 'os install', 'os publish', 'update init', 'update example'],
  ...['bootstrap', 'install cloud-config', 'cloud-config network', 'machine auto-updates', 'volume delete-files'],
]
