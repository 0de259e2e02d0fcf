// deadline: 120 s
/** Two bare machines boot with a file each: one becomes the server, the other joins it as in the introduction of CoreOS. */

import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import { type Lab, type Machine as LabMachine, openLab } from '../../bin/lab/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { listNodeBinds } from '../support/lab/node-binds.ts'
import { BUNDLE } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const test = suiteOf('machines provisioned by cloud-config', { needs: ['lab'] })
const ROOT = resolve(import.meta.dirname, '../..')
const PROGRAM = '/opt/flotilla/node /opt/flotilla/dist/flotilla.js'
const FILE = '/etc/flotilla/cloud-config.yaml'
const BOOT_TIMEOUT_MS = 60_000
const silent = () => undefined
let lab: Lab
let server: LabMachine
let web: LabMachine

const SERVER = `#cloud-config
coreos:
  update:
    reboot-strategy: etcd-lock
  locksmith:
    window-start: Thu 04:00
    window-length: 1h30m
  units:
    - {name: flotilla-server.service, command: start, enable: true}
    - {name: flotilla-controllers.service, command: start, enable: true}
    - name: flanneld.service
      command: start
      drop-ins:
        - name: 50-network-config.conf
          content: |
            [Service]
            ExecStartPre=/usr/bin/etcdctl set /coreos.com/network/config '{ "Network": "10.1.0.0/16" }'
`

const webWith = (discovery: string) => `#cloud-config
hostname: web-7
manage_etc_hosts: localhost
ssh_authorized_keys: [ssh-ed25519 K1]
users:
  - name: anna
    groups: [sudo]
    passwd: $6$salt$hash
  - name: plain
  - name: homeless
    no-create-home: true
  - name: daemon
    passwd: $6$other$hash
    shell: /bin/bash
write_files:
  - path: /srv/new/empty
  - path: /srv/new/program
    permissions: "0755"
    content: yes
  - path: /srv/b64
    encoding: b64
    content: |
      b25l
      dHdv
  - path: /srv/packed
    encoding: gz+b64
    content: ${gzipSync('packed').toString('base64')}
  - path: /srv/binary
    encoding: gzip
    content: !!binary ${gzipSync('binary').toString('base64')}
  - path: /srv/twice
    content: one
  - path: /srv/twice
    content: two
  - path: /etc/app/settings
    permissions: 0600
    owner: anna:sudo
    content: listen=$private_ipv4 \\$private_ipv4
coreos:
  etcd:
    discovery: ${discovery}
    addr: $private_ipv4:4001
    listen-client-urls: http://127.0.0.1:2379
    peer-addr: $private_ipv4:7001
  fleet:
    public-ip: $public_ipv4
    metadata: region=eu,disk=ssd
  update:
    reboot-strategy: off
  oem:
    id: lab
    version-id: 1.50
  units:
    - name: etcd2.service
      command: start
    - name: fleet.service
      command: start
    - name: 10-none.network
      content: |
        [Match]
        Name=none0
    - name: started.service
      command: start
      content: |
        [Service]
        ExecStart=/bin/sleep infinity
    - name: enabled.service
      command: start
      enable: true
      content: |
        [Service]
        ExecStart=/bin/sleep infinity
        [Install]
        WantedBy=multi-user.target
    - name: passing.service
      command: start
      runtime: true
      content: |
        [Service]
        Type=oneshot
        ExecStart=/bin/sh -c 'echo once >>/var/lib/passed'
    - name: old.service
      mask: true
    - name: present.service
      drop-ins:
        - name: 10-more.conf
          content: |
            [Service]
            Environment=MORE=yes
    - name: ended.service
      command: stop
`

const AT_BOOT = ['present.service', 'ended.service']
const SLEEPER = '[Service]\nExecStart=/bin/sleep infinity\n'
/** The lab configures the network, not systemd-networkd. This unit shows the files that networkd would have found. */
const NETWORKD = `[Service]
Type=oneshot
ExecStart=/bin/sh -c 'systemctl is-active started >/var/lib/before-network; cp /etc/systemd/network/*.network /var/lib/'
`

/** An existing account keeps its shell. */
const PASSWD = '/home/plain:/bin/bash\n/home/homeless:/bin/bash\n/usr/sbin:/usr/sbin/nologin'

/** A command to run on the machine, and its expected output. */
const AFTERWARDS: readonly (readonly [command: string, response: string])[] = [
  ['hostname', 'web-7'],
  ['cat /etc/hosts', '127.0.0.1 localhost\n::1 localhost\n127.0.0.1 web-7'],
  ['id -nG anna', 'anna sudo'],
  ['grep ^anna: /etc/shadow | cut -d: -f2', '$6$salt$hash'],
  ['cat ~core/.ssh/authorized_keys', '# from cloud-config\nssh-ed25519 K1\n# end of cloud-config'],
  ['getent passwd plain homeless daemon | cut -d: -f6,7', PASSWD],
  ['ls /home', 'anna\ncore\nplain'],
  ['grep -E "^(plain|daemon):" /etc/shadow | cut -d: -f1,2 | sort', 'daemon:$6$other$hash\nplain:*'],
  ['stat -c "%a %U %s" /srv/new /srv/new/empty /srv/new/program | cut -d" " -f1,2', '755 root\n644 root\n755 root'],
  ['cd /srv; tail -n +1 -q new/program b64 packed binary twice', 'yesonetwopackedbinarytwo'],
  ['cat /etc/oem-release', 'ID="lab"\nVERSION_ID="1.50"'],
  ['cat /etc/sudoers.d/core', 'core ALL=(ALL) NOPASSWD: ALL'],
  ['stat -c "%a %U:%G" /etc/app/settings', '600 anna:sudo'],
  ['systemctl is-active started enabled old present ended || true', 'active\nactive\ninactive\nactive\ninactive'],
  ['systemctl is-enabled started enabled old || true', 'static\nenabled\nmasked'],
  ['systemctl show -P FragmentPath passing', '/run/systemd/system/passing.service'],
  ['cat /var/lib/passed', 'once'],
  ['systemctl cat present | grep MORE', 'Environment=MORE=yes'],
  ['cat /var/lib/before-network /var/lib/10-none.network', 'inactive\n[Match]\nName=none0'],
  ['systemctl is-active etcd2 fleet', 'active\nactive'],
  ["bash -c '</dev/tcp/127.0.0.1/2379' && echo open", 'open'],
  ['ls /etc/systemd/system | grep -E "^(etcd|fleet|flannel)" || true', ''],
]

async function on(machine: LabMachine, script: string): Promise<string> {
  const { code, stdout, stderr } = await machine.exec(['sh', '-c', script])
  if (code !== 0) throw new Error(`${script}: exit code ${code}: ${stderr}${stdout}`)
  return stdout.trim()
}

/** Returns the output of a command on the server. */
const query = (words: string) => on(server, `KUBECONFIG=/var/lib/flotilla/kubeconfig ${PROGRAM} ${words}`)
const get = async <T>(words: string): Promise<T> => JSON.parse(await query(`get ${words} -o json`)) as T
const machineSeen = () => get<Machine>('machine web-7')

/** Boots as a host on which the package was installed and `flotilla install cloud-config` was run. */
function boot(name: string, config: string, units: Readonly<Record<string, string>> = {}): Promise<LabMachine> {
  const installed = ['cloud-config', 'server', 'controllers'].map((part) => {
    const text = readFileSync(join(ROOT, `bin/install/files/flotilla-${part}.service`), 'utf8')
    const content = text.replace('/usr/bin/flotilla', PROGRAM)
    return { name: `flotilla-${part}.service`, content, enable: part === 'cloud-config' }
  })
  return lab.create(name, {
    binds: [
      ...listNodeBinds('/opt/flotilla/node'),
      { source: resolve(BUNDLE, '..'), target: '/opt/flotilla/dist' },
      ...['manifests', 'prebuilds'].map((directory) => ({
        source: join(ROOT, directory),
        target: `/opt/flotilla/${directory}`,
      })),
    ],
    files: [{ path: FILE, content: config }],
    units: [
      ...installed,
      ...Object.entries(units).map(([unit, content]) => ({ name: unit, content, enable: AT_BOOT.includes(unit) })),
    ],
  })
}

/** The file is applied during boot. */
async function applied(machine: LabMachine): Promise<void> {
  await machine.waitRunning(BOOT_TIMEOUT_MS)
  if ((await on(machine, 'systemctl is-active flotilla-cloud-config || true')) !== 'active')
    throw new Error(await on(machine, 'journalctl -o cat -n 60 -u "flotilla-*"'))
}

test.before(async () => {
  lab = await openLab({ dataDir: tempDir(), log: { debug: silent, info: silent, warn: silent } })
})
test.after(async () => {
  await lab?.close({ removeData: true })
})

test('the first machine becomes a server and creates the fleet-wide objects', async () => {
  server = await boot('first', SERVER)
  await applied(server)
  const { spec } = await get<UpdatePolicy>('updatepolicy default')
  assert.equal([spec.strategy, spec.windows], ['etcd-lock', [{ start: 'Thu 04:00', length: '1h30m' }]])
  const { items } = await get<{ items: readonly Subnet[] }>('subnets')
  assert.equal(
    items.map((subnet) => subnet.spec.cidr),
    ['10.1.0.0/16'],
  )
})

test('the second machine joins under its new name, with its labels and address', async () => {
  const present = { 'present.service': SLEEPER, 'ended.service': SLEEPER, 'old.service': SLEEPER }
  web = await boot('bare', webWith(await query('token create --url 2>/dev/null')), {
    ...present,
    'systemd-networkd.service': NETWORKD,
  })
  await applied(web)
  const { metadata, status } = await machineSeen()
  assert.is(findCondition(status?.conditions, 'Ready')?.status, 'True')
  assert.equal(metadata.labels, { region: 'eu', disk: 'ssd', 'flotilla.dev/reboot-strategy': 'off' })
  assert.is(status?.addresses?.[0]?.address, web.address)
})

test('users, files and units match the cloud-config', async () => {
  const responses = []
  for (const [command] of AFTERWARDS) responses.push([command, await on(web, command)])
  assert.equal(responses, AFTERWARDS)
  assert.is(await on(web, 'cat /etc/app/settings'), `listen=${web.address} $private_ipv4`)
})

test('applying the file again changes nothing, and the Machine reports drift', async () => {
  assert.match(await on(web, `${PROGRAM} cloud-config apply --boot`), /^\S+cloud-config\.yaml: unchanged$/m)
  assert.is(await on(web, 'cat /var/lib/passed'), 'once')
  await on(web, 'echo changed >/etc/app/settings; systemctl restart flotilla-agent')
  const drifted = async () => (await machineSeen()).status?.cloudConfig?.drifted ?? []
  await until(async () => (await drifted()).length > 0, { what: 'the change to be told', timeoutMs: 20_000 })
  assert.equal(await drifted(), ['/etc/app/settings was changed'])
})

test('platform metadata is applied, and a later file overrides an earlier one', async () => {
  const drive = '/media/configdrive/openstack/latest'
  const config =
    '#cloud-config\\ncoreos: {update: {reboot-strategy: reboot}, units: [{name: started.service, command: stop}]}\\n'
  const metadata = '{"hostname": "web-8", "public_keys": {"a": "K2"}}'
  await on(
    web,
    `mkdir -p ${drive}; printf '${config}' >${drive}/user_data; echo '${metadata}' >${drive}/meta_data.json`,
  )
  await on(web, `${PROGRAM} cloud-config apply --boot`)
  assert.is(await on(web, 'hostname; systemctl is-active started || true'), 'web-8\ninactive')
  assert.is(await on(web, 'cat ~core/.ssh/authorized_keys'), '# from cloud-config\nK2\n# end of cloud-config')
  assert.is(
    (await machineSeen()).metadata.labels?.['flotilla.dev/reboot-strategy'],
    'reboot',
    'it keeps its name in the fleet',
  )
})

const logging = (word: string, order: string): string =>
  JSON.stringify(
    `[Unit]\n${order}\n[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo ${word} >>/var/lib/ignited'\n[Install]\nWantedBy=multi-user.target\n`,
  )

const BUTANE = `variant: flatcar
version: 1.0.0
storage:
  files:
    - {path: /etc/once, contents: {inline: first}}
systemd:
  units:
    - {name: second.service, enabled: true, contents: ${logging('second', 'After=first.service')}}
    - {name: first.service, enabled: true, contents: ${logging('first', '')}}
    - {name: enabled.service, enabled: false}
`

test('Butane on a config drive is applied once, and its enabled units start in dependency order', async () => {
  await on(
    web,
    `echo ${Buffer.from(BUTANE).toString('base64')} | base64 -d >/media/configdrive/openstack/latest/user_data`,
  )
  await on(web, `${PROGRAM} cloud-config apply --boot`)
  await until(() => on(web, 'grep -s second /var/lib/ignited || true'), { what: 'the units to run', timeoutMs: 20_000 })
  assert.is(await on(web, 'systemctl is-enabled enabled; systemctl is-active enabled || true'), 'disabled\ninactive')
  assert.match(await on(web, 'cat ~core/.ssh/authorized_keys'), /^K2$/m)
  assert.match(await on(web, `echo edited >/etc/once; ${PROGRAM} cloud-config apply --boot`), /already applied$/)
  assert.is(await on(web, 'cat /etc/once /var/lib/ignited'), 'edited\nfirst\nsecond')
})

test('gzip, other line endings and JSON are accepted', async () => {
  const json = '{"write_files": [{"path": "/srv/json", "content": "read"}]}'
  await on(web, `printf '#cloud-config  \\r\\n${json}' | gzip | ${PROGRAM} cloud-config apply -`)
  assert.is(await on(web, 'cat /srv/json'), 'read')
})

test('a script runs without blocking the service that applies it', async () => {
  const script = '#!/bin/sh\\necho $private_ipv4 >/var/lib/said.new && mv /var/lib/said.new /var/lib/said\\n'
  await on(web, `printf '${script}' | ${PROGRAM} cloud-config apply -`)
  await until(() => on(web, 'cat /var/lib/said || true'), { what: 'the script to run', timeoutMs: 20_000 })
  assert.is(await on(web, 'cat /var/lib/said'), web.address)
})

const SEED = '/media/cidata'
const put = (machine: LabMachine, path: string, text: string) =>
  on(machine, `mkdir -p ${SEED}; echo ${Buffer.from(text).toString('base64')} | base64 -d >${path}`)

const STATIC_ADDRESS = `version: 1
config:
  - type: physical
    name: eth0
    mac_address: 'bc:24:11:00:00:01'
    subnets: [{type: static, address: 192.0.2.50, netmask: 255.255.255.0, routes: [{network: 198.51.100.0/24, gateway: 203.0.113.1}]}]
`

const COMMANDS = `#cloud-config
user: ops
bootcmd:
  - test -e /srv/written || echo early >>/srv/log
  - [cloud-init-per, once, first, sh, -c, echo once >>/srv/log]
write_files: [{path: /srv/written}]
runcmd:
  - "false"
  - [sh, -c, 'echo "$1" >>/srv/log', sh, "it's $HOME"]
`

test("invalid user data keeps the platform's settings, and the corrected file runs its commands once", async () => {
  const guest = await boot('guest', '')
  await applied(guest)
  await on(
    guest,
    'rm /var/lib/flotilla/cloud-config*; ip link add port0 address bc:24:11:00:00:01 type veth peer name peer0',
  )
  await on(guest, 'ip link set peer0 up; systemctl unmask systemd-networkd; systemctl start systemd-networkd')
  await put(guest, `${SEED}/meta-data`, 'instance-id: a\nlocal-hostname: m7\npublic-keys: [K1]\n')
  await put(guest, `${SEED}/network-config`, STATIC_ADDRESS)
  await put(guest, `${SEED}/user-data`, `${COMMANDS}hostname: [`)
  const apply = `${PROGRAM} cloud-config apply --boot --data-dir /var/lib/flotilla`
  assert.is(await on(guest, `${apply} >&2; echo $?; hostname; grep K ~core/.ssh/authorized_keys; ls /srv`), '1\nm7\nK1')
  const stored = await on(guest, 'cat /var/lib/flotilla/cloud-config.error')
  assert.match(stored, /user-data:10:11: error: /)
  assert.match(stored, "in the meantime: the platform's network, the platform's SSH keys, the platform's host name")
  await until(() => on(guest, 'ip route show 198.51.100.0/24'), { what: 'the static route', timeoutMs: 20_000 })
  assert.match(await on(guest, 'ip address show port0'), '192.0.2.50/24')

  await put(guest, `${SEED}/user-data`, COMMANDS)
  await on(guest, apply)
  assert.match(await on(guest, apply), /unchanged$/)
  const log = "early\nonce\nit's $HOME"
  assert.is(
    await on(guest, 'cat /srv/log; grep K ~ops/.ssh/authorized_keys; find /var/lib/flotilla -name "*.error"'),
    `${log}\nK1`,
  )

  // Version 0.2.0 left only the record.
  await on(guest, 'rm /var/lib/flotilla/cloud-config-history.json /etc/systemd/network/zy-*')
  for (const _ of ['first boot', 'second boot']) assert.match(await on(guest, apply), /runcmd stays inactive/)
  assert.is(await on(guest, 'cat /srv/log; find /etc/systemd/network -name "zy-*"'), log)
  await on(guest, `${apply} --reprovision`)
  assert.is(
    await on(guest, 'cat /srv/log; ls /etc/systemd/network | grep zy-'),
    `${log}\nit's $HOME\nzy-platform-eth0.network`,
  )
})

test.run()
