// deadline: 400 s
/** The package next to apt, needrestart and NetworkManager, and what its purge leaves behind. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type DebianHosts, openDebianHosts } from '../support/lab/debian-hosts.ts'
import { importBusyboxScript } from '../support/pods/import-busybox.ts'
import { commandPath, suiteOf } from '../support/requirements.ts'
import { scenario } from '../support/scenario.ts'
import { until } from '../support/until.ts'

const test = suiteOf('the package on a host', { needs: ['lab', 'mmdebstrap'] })
const step = scenario(test)
const WAIT_TIMEOUT_MS = 90_000
const REPOSITORY = ['docker.io', 'nftables', 'conntrack', 'haproxy', 'needrestart', 'network-manager']
const POD = `{apiVersion: v1, kind: Pod, metadata: {name: left}, spec: {
  volumes: [{name: memory, emptyDir: {medium: Memory}}, {name: data, hostPath: {path: /srv/data}}],
  containers: [{name: main, image: "busybox:1", command: [sh, -c, "trap exit TERM; sleep 9999 & wait"],
    volumeMounts: [{name: memory, mountPath: /memory}, {name: data, mountPath: /data, subPath: app}]}]}}`
const REPLACE_LIBC = 'for file in /usr/lib/*/libc.so.6; do cp -p $file $file.new && mv $file.new $file; done'
const LIST_LEFTOVERS = `docker ps -aq; docker volume ls -q; cut -d ' ' -f 2 /proc/mounts | grep flotilla
find /run /etc /var /usr -xdev -name '*flotilla*' -prune; ls -d /var/log/pods /run/flannel 2>/dev/null
ip -br link | grep -E 'flotilla|flannel|veth'; nft list tables | grep flotilla; ip netns
systemctl list-units --no-legend 'flotilla*' 'site*'`
let hosts: DebianHosts

const on = (script: string): Promise<string> => hosts.on('host', script)

test.before(async () => {
  hosts = await openDebianHosts({ repository: REPOSITORY })
  await hosts.providePackage()
  await hosts.create('host')
})
test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

step("apt selects WireGuard from Debian's archive, but no kernel", async () => {
  const { output } = await hosts.clone(
    'apt-get --simulate --install-recommends -o Dir::State::status=/dev/null -o Dir::Cache::pkgcache= install $OUT/*.deb',
  )
  for (const name of ['wireguard-tools', 'wireguard-go', 'docker.io']) assert.match(output, `Inst ${name} `)
  assert.not.match(output, /^Inst (linux-image|dkms)/m)
})

step('a server runs the example site and a pod', async () => {
  await on('apt-get -q install etcd-server needrestart ./flotilla_*.deb && systemctl disable --now etcd')
  await on('flotilla install server --cluster-init --lease-duration 2m && $(flotilla token create 2>/dev/null)')
  copyFileSync(commandPath('busybox') ?? '', join(`/proc/${hosts.machine('host').pid()}/root`, 'srv/busybox'))
  await on(importBusyboxScript('busybox:1', '/srv/busybox'))
  await on('mkdir -p /srv/data/app && echo kept >/srv/data/app/file')
  await on(`flotilla apply -f /usr/lib/flotilla/manifests/examples/site.yaml && echo '${POD}' | flotilla apply -f -`)
  const isRunning =
    'systemctl is-active site && systemctl is-active flotilla-ingress && docker ps -qf ancestor=busybox:1 | grep .'
  await until(() => on(isRunning), { what: 'the workloads', timeoutMs: WAIT_TIMEOUT_MS })
})

step("needrestart restarts the host's own services, but none of the fleet", async () => {
  const readFleet = (): Promise<string> =>
    on('systemctl show -p Id,MainPID flotilla-{server,controllers,agent,names,ingress} site; docker ps -q')
  const readOther = (): Promise<string> => on('systemctl show -P MainPID haproxy')
  const fleet = await readFleet()
  const other = await readOther()
  const output = await on(`${REPLACE_LIBC}; needrestart -l -r a`)
  assert.match(output, /deferred.*flotilla-agent.*site\.service/s, output)
  assert.is.not(await readOther(), other)
  assert.is(await readFleet(), fleet)
})

step('NetworkManager manages other links, but not those of the pod network', async () => {
  // It ignores links that udev has not processed, unless /sys is read-only.
  await on(`mkdir -p /etc/systemd/system/NetworkManager.service.d /etc/NetworkManager/conf.d
    printf '[Service]\\nReadOnlyPaths=/sys\\n' >/etc/systemd/system/NetworkManager.service.d/lab.conf
    printf '[main]\\nno-auto-default=*\\n' >/etc/NetworkManager/conf.d/lab.conf
    systemctl mask systemd-udevd systemd-udev-trigger; NEEDRESTART_SUSPEND=1 apt-get -q install network-manager`)
  const listDevices = (): Promise<string> => on('nmcli -t -f DEVICE,STATE device')
  await until(async () => /^docker0:connected/m.test(await listDevices()), {
    what: 'docker0',
    timeoutMs: WAIT_TIMEOUT_MS,
  })
  const devices = await listDevices()
  assert.match(devices, /^flotilla-pods:unmanaged$/m)
  assert.not.match(devices, /^(flannel|veth).*:(?!unmanaged)/m, devices)
})

step("a purge leaves nothing of the fleet, and keeps the host's own data", async () => {
  const output = await on('DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -q purge flotilla')
  assert.match(output, /only server.*pods: removed/s, output)
  assert.is(await on(LIST_LEFTOVERS), '')
  assert.is(await on('cat /srv/data/app/file'), 'kept')
})

test.run()
