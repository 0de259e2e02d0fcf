/** Common cloud-config mistakes are reported with their line and a fix. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Host } from '../../../../node-agent/cloud-config/check.ts'
import { readUserData } from '../../../../node-agent/cloud-config/read.ts'
import { sampleInputs } from '../../../support/inputs/input-counts.ts'

const test = suite('mistakes in cloud-configs')

const HOST: Host = {
  addresses: { private_ipv4: '10.0.0.5' },
  account: (name) =>
    name === 'root' ? { uid: 0, gid: 0, home: '/root', shell: '/bin/sh', gecos: '', groups: ['root'] } : undefined,
  hasGroup: (name) => ['root', 'sudo'].includes(name),
  hasUnit: (name) => ['docker.service', 'etcd.service'].includes(name),
  gidOf: () => undefined,
  entry: () => undefined,
  hasDirectory: (path) => path === '/etc',
  hasInterface: (name) => name === 'eth0',
}

/** The full text or the part after the header, the line of the mistake, and the expected message. */
type Row = readonly [text: string, line: number, expected: RegExp]

const HEADERS: readonly Row[] = [
  ['\n#cloud-config\n', 1, /first line .* blank line/],
  [' #cloud-config\n', 1, /space before/],
  ['# cloud-config\n', 1, /space after #/],
  ['\ufeff#cloud-config\n', 1, /byte-order mark/],
  ['#Cloud-Config\n', 1, /lowercase/],
  ['#cloud-config v2\n', 1, /text after it/],
  ['hostname: a\n', 1, /first line must be #cloud-config: it is missing/],
  ['#include\nhttp://a.example/b\n', 1, /not supported/],
  ['Content-Type: multipart/mixed; boundary="b"\n', 1, /MIME/],
  ['## template: jinja\n#cloud-config\nhostname: {{ v1.region }}\n', 1, /not rendered/],
]

const SYNTAX: readonly Row[] = [
  ['hostname:a\nusers:\n- name: b', 2, /space is missing after the colon: write hostname: a/],
  ['coreos:\n\tunits:\n\t- name: a.service', 3, /tab/],
  ['hostname: "a', 2, /this " is never closed/],
  ['hostname: "a"\nand more', 3, /has no key/],
  ['hostname: "a"\nusers: [{name: b}\nmanage_etc_hosts: localhost', 3, /this \[ is never closed/],
  ["hostname: 'it's'", 2, /follows the closing quote/],
  ['hostname: a\n  users: b', 2, /next line is indented further/],
  ['users:\n- name: a\n groups: [b]', 4, /align it/],
  ['ssh_authorized_keys:\n  -ssh-rsa AAAA', 3, /begin each entry with "- "/],
  ['coreos:\n  update:\n  reboot-strategy: off', 4, /belongs to update/],
  ['hostname: @a', 2, /begin with @: put quotes/],
  ['hostname: a: b', 2, /second colon: put quotes/],
  ['hostname: *a', 2, /no anchor "a": put quotes/],
  ['hostname: {{x}}', 2, /template that was not rendered/],
  ['write_files:\n- path: /a\n  content: |\ntext\nmore', 5, /text of content is not indented/],
  ['hostname: a\u0007', 2, /control character \(U\+0007\)/],
  ['- a', 2, /at the top level, not a list/],
  ['hostname: a\n---\nhostname: b', 3, /only the first is read/],
  ['hostname: a\nhostname: b', 3, /already set on line 2/],
]

const KEYS: readonly Row[] = [
  ['wireguard: {}', 2, /ignored: remove it, or .* runcmd/],
  ['users:\n- snapuser: a@b.example', 3, /snapuser is not supported/],
  ['packages: [vim]', 2, /not supported .* image as a Pod/],
  ['units:\n- name: a.service', 2, /belongs under coreos/],
  ['coreos:\n  write_files:\n  - path: /a', 3, /belongs at the top/],
  ['coreos:\n  updates:\n    group: a', 3, /did you mean update\?/],
  ['coreos:\n  units:\n  - name: a.service\n    dropins: []', 5, /did you mean drop_ins\?/],
  ['coreos:\n  etcd2:\n    addr: 10.0.0.1:4001', 4, /etcd 1: write advertise_client_urls/],
  ['coreos:\n  flannel:\n    iface: eth0', 4, /did you mean interface\?/],
  ['users:\n- name: a\n  sudo: ALL', 4, /group sudo/],
  ['write_files:\n- path: /a\n  append: maybe', 4, /boolean/],
  ['write_files:\n- path: /a\n  source: {uri: "http://a.example"}', 4, /so \/a is not written/],
]

const TYPES: readonly Row[] = [
  ['ssh_authorized_keys: K', 2, /expected a list/],
  ['ssh_authorized_keys:\n- ssh-rsa AAAA note: x', 3, /colon .* quotes/],
  ['users:\n- name: a\n  groups: [{a: b}]', 4, /expected text/],
  ['runcmd:\n- ls\n- echo a: b', 4, /all of runcmd is ignored: .*colon .* quotes/],
  ['runcmd: ls', 2, /all of runcmd is ignored: expected a list/],
  ['timezone: Mars/Olympus', 2, /unknown and is ignored/],
  ['chpasswd: {list: ["root:RANDOM"]}', 2, /random .* not set/],
  ['chpasswd: {users: [{name: root, password: abc}]}', 2, /add type: text/],
  ['groups: [{a: [b]}]', 2, /no user b/],
  ['coreos:\n  units: {name: a.service}', 3, /expected a list/],
  ['coreos:\n  units:\n  - name: docker.service\n    enable: "true"', 5, /boolean .*: drop the quotes/],
  ['coreos:\n  units:\n  - name: docker.service\n    enable: 1', 5, /boolean/],
  ['coreos:\n  etcd2:\n    election_timeout: "9"', 4, /integer: drop the quotes/],
  ['coreos:\n  units:\n  - name: docker.service\n    command: enable', 5, /write enable: true/],
  ['coreos:\n  update:\n    reboot_strategy: best-effort', 4, /not one of reboot, etcd-lock, off/],
  ['coreos:\n  update:\n    reboot_strategy: false', 4, /write off/],
  ['manage_etc_hosts: all', 2, /boolean/],
]

const FILES: readonly Row[] = [
  ['write_files:\n- path: /a\n  permissions: 493', 4, /decimal of 0755/],
  ['write_files:\n- path: /a\n  permissions: 420', 4, /decimal of 0644/],
  ['write_files:\n- path: /a\n  permissions: u+x', 4, /octal digits/],
  ['write_files:\n- path: /a\n  permissions: 017777', 4, /four octal digits/],
  ['write_files:\n- path: /a\n  permissions: 7', 4, /means 0007/],
  ['write_files:\n- path: /a\n  encoding: plain', 4, /leave it out/],
  ['write_files:\n- path: /a\n  encoding: b64\n  content: YQ', 5, /padding/],
  ['write_files:\n- path: /a\n  encoding: gzip\n  content: abc', 5, /not gzip data/],
  ['write_files:\n- path: /usr/bin/a', 3, /\/usr.* read-only/],
  ['write_files:\n- content: a', 3, /no path/],
  ['write_files:\n- path: /a\n  owner: nobody9', 4, /no such user/],
]

const REST: readonly Row[] = [
  ['users:\n- gecos: a', 3, /no name/],
  ['coreos:\n  locksmith:\n    window_start: 25:00\n    window_length: 1h', 4, /0 to 23/],
  ['coreos:\n  units:\n  - name: a', 4, /suffix such as \.service/],
  ['coreos:\n  units:\n  - name: b.service\n    command: start', 5, /no unit b\.service/],
  ['hostname: a$public_ipv6', 2, /\$public_ipv6 is not known: write COREOS_PUBLIC_IPV6=/],
  [
    'coreos:\n  units:\n  - name: a.service\n    content: |\n      [Service]\n      ExecStrat=/bin/true',
    7,
    /ExecStart=\?/,
  ],
  ['users:\n- name: a\n  no_create_home: true\n  ssh_authorized_keys: [K]', 5, /home directory/],
  ['coreos:\n  update:\n    group: a b\n    server: https://a.example', 4, /not a valid label/],
  ['coreos:\n  fleet:\n    metadata: a=b,c', 4, /c is not a valid machine label/],
  ['coreos:\n  units:\n  - name: a.service\n    enable: true\n    content: "[Service]"', 5, /\[Install\]/],
  ['write_files:\n- path: /etc', 3, /is a directory/],
  ['coreos:\n  flannel:\n    interface: eth9', 4, /no interface eth9/],
  ['write_files:\n- path: a/b', 3, /relative/],
  ['write_files:\n- path: /a/../b', 3, /write the resolved path/],
]

const withUnit = (entry: string): string => `coreos:\n  units:\n  - ${entry}`

const IGNORED: readonly Row[] = [
  ['coreos:\n  locksmith: {window-start: "Sun 04:00"}', 3, /window_length is missing/],
  ['coreos:\n  locksmith: {window-length: 1h}', 3, /window_start is missing/],
  ['coreos:\n  update: {group: beta}', 3, /only labels the machine/],
  ['coreos:\n  update: {server: "https://a.example/v1/update/"}', 3, /Omaha/],
  ['coreos:\n  update: {server: a.example}', 3, /not an HTTP or HTTPS URL/],
  ['coreos:\n  etcd2: {listen-client-urls: "https://0.0.0.0:2379"}', 3, /plain HTTP/],
  ['coreos:\n  etcd: {name: a}\n  etcd2: {name: b}', 3, /etcd2\.name overrides/],
  ['users:\n- name: root\n  groups: [sudo]', 4, /already exists, so groups is ignored/],
  ['users:\n- name: a\n  groups: [wheel]', 4, /so sudo is used/],
  ['users:\n- name: a\n  groups: [rkt]', 4, /so it is skipped/],
  [withUnit('{name: etcd.service, command: start}'), 4, /has its own etcd\.service/],
  [
    `${withUnit('{name: etcd.service, content: "[Service]\\nExecStart=/usr/bin/etcd"}')}\n  etcd: {name: a}`,
    4,
    /content is ignored/,
  ],
  [withUnit('{name: fleet.service, mask: true}'), 4, /cannot be stopped or masked/],
  [withUnit('{name: fleet.socket, content: "[Socket]"}'), 4, /content is ignored/],
  [withUnit('{name: etcd2.service, content: "[Service]\\nExecStart=/usr/bin/etcd2"}'), 4, /content is ignored/],
  [withUnit('{name: fleet.service, drop-ins: [{name: a.conf, content: "[Service]\\nNice=1"}]}'), 4, /Nice= is ignored/],
  [withUnit('{name: a.service, mask: true, content: "[Service]"}'), 4, /neither written nor enabled/],
  [withUnit('{name: b.service, command: stop}'), 4, /nothing to stop/],
]

const WITH_HEADER = [...IGNORED, ...SYNTAX, ...KEYS, ...TYPES, ...FILES, ...REST].map(
  ([text, line, expected]): Row => [`#cloud-config\n${text}\n`, line, expected],
)

for (const [text, line, expected] of [...HEADERS, ...WITH_HEADER])
  test(`${JSON.stringify(text.replace(/^#cloud-config\n(?=.)/, ''))}: line ${line}, ${expected.source}`, () => {
    const { findings } = readUserData(Buffer.from(text), { host: HOST })
    assert.match(
      findings.map((each) => `${each.line}: ${each.message}`).join('\n'),
      new RegExp(`^${line}: .*${expected.source}`),
    )
    assert.is(findings.length, 1)
  })

test('a legacy code page is reported, and UTF-16 is read', () => {
  const text = '#cloud-config\nhostname: web\nwrite_files: [{path: /a, content: Zürich}]\n'
  const [finding] = readUserData(Buffer.from(text, 'latin1'), { host: HOST }).findings
  assert.match(finding?.message ?? '', /line 3 is not valid UTF-8/)
  const read = readUserData(Buffer.from(`\ufeff${text}`, 'utf16le'), { host: HOST })
  assert.is(read.is, 'cloud-config')
  assert.match(JSON.stringify(read), /Zürich/)
})

const WHOLE = `#cloud-config
hostname: &name a
users: [{name: b, groups: [sudo]}]
write_files:
- path: /a
  encoding: b64
  content: !!binary |
    YWJj
coreos:
  update: {reboot-strategy: off}
  units:
  - name: "a.service"
    content: |
      [Service]
      Environment=A=$private_ipv4
  - <<: *name
`

test('a truncated or corrupted file is either reported or can be applied', () => {
  const offsets = Array.from({ length: Math.floor(WHOLE.length / 3) + 1 }, (_, index) => 3 * index)
  for (const at of sampleInputs(offsets))
    for (const text of [WHOLE.slice(0, at), WHOLE.slice(0, at) + WHOLE.slice(at + 1)]) {
      const { is, findings } = readUserData(Buffer.from(text), { host: HOST })
      assert.ok(is !== 'nothing' || findings.some(({ severity }) => severity === 'error') || text === '', text)
    }
})

test('input that would take too long is rejected', () => {
  const bomb = ['a: &a0 [x, x]', ...Array.from({ length: 40 }, (_, at) => `b${at}: &a${at + 1} [*a${at}, *a${at}]`)]
  for (const text of [bomb.join('\n'), `a: ${'['.repeat(5_000)}`, 'a: &a [*a]'])
    assert.is(readUserData(Buffer.from(`#cloud-config\n${text}\n`)).is, 'nothing')
})

test.run()
