/** Applies Ignition 3 and Butane to an offline root filesystem, and reports what cannot be applied. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, lstatSync, readlinkSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { gzipSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import { readDaemonSettings } from '../../../../node-agent/cloud-config/daemon-settings.ts'
import { inspectHost } from '../../../../node-agent/cloud-config/host.ts'
import { download } from '../../../../node-agent/cloud-config/ignition/resources.ts'
import { readUserData, type UserDataRead } from '../../../../node-agent/cloud-config/read.ts'
import { suiteOf } from '../../../support/requirements.ts'
import { machine } from './offline-root.ts'

const test = suiteOf('Ignition and Butane', { needs: ['root'] })

const HEAD = 'variant: fcos\nversion: 1.5.0\n'
const UNIT = '[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n'
const sha512 = (text: string) => `sha512-${createHash('sha512').update(text).digest('hex')}`
const ignition = (sections: object) => JSON.stringify({ ignition: { version: '3.3.0' }, ...sections }, undefined, '\t')

function accepted(read: UserDataRead) {
  if (read.is !== 'ignition') throw new Error(JSON.stringify(read.findings))
  return read
}

const BUTANE = `${HEAD}passwd:
  groups: [{name: app, gid: 2000}]
  users:
  - {name: app, uid: 2000, home_dir: /home/service, no_create_home: true, ssh_authorized_keys: [K]}
  - {name: old, shell: /bin/bash, groups: [docker]}
storage:
  directories: [{path: /srv/data, mode: 0750, user: {name: app}, group: {id: 7}}]
  files:
  - {path: /etc/hostname, contents: {inline: web-1}}
  - {path: /srv/data/a, mode: 0600, user: {name: core}, contents: {inline: $private_ipv4 ü}}
  links:
  - {path: /srv/soft, target: data/a}
  - {path: /srv/hard, target: /srv/data/a, hard: true}
systemd:
  units:
  - {name: a.service, enabled: true, contents: ${JSON.stringify(UNIT)}, dropins: [{name: 1.conf, contents: "[Unit]"}]}
  - {name: b.service, mask: true}
`

const IGNITION = ignition({
  ignition: { version: '3.3.0', config: { replace: { verification: {} } }, security: { tls: {} }, timeouts: {} },
  passwd: {
    groups: [{ name: 'app', gid: 2000 }],
    users: [
      { name: 'app', uid: 2000, homeDir: '/home/service', sshAuthorizedKeys: ['K'] },
      { name: 'old', shell: '/bin/bash', groups: ['docker'] },
    ],
  },
  storage: {
    disks: [],
    directories: [{ path: '/srv/data', mode: 0o750, user: { name: 'app' }, group: { id: 7 } }],
    files: [
      {
        path: '/etc/hostname',
        contents: {
          compression: 'gzip',
          source: `data:;base64,${gzipSync('web-1').toString('base64')}`,
          verification: { hash: sha512('web-1') },
        },
      },
      {
        path: '/srv/data/a',
        mode: 0o600,
        user: { name: 'core' },
        contents: { compression: '', source: 'data:,%24private_ipv4%20%C3%BC' },
      },
    ],
    links: [
      { path: '/srv/soft', target: 'data/a' },
      { path: '/srv/hard', target: '/srv/data/a', hard: true },
    ],
  },
  systemd: {
    units: [
      { name: 'a.service', enabled: true, contents: UNIT, dropins: [{ name: '1.conf', contents: '[Unit]' }] },
      { name: 'b.service', mask: true },
    ],
  },
})

for (const [format, config] of Object.entries({ Butane: BUTANE, Ignition: IGNITION }))
  test(`${format} creates accounts, files, directories, links and units`, async () => {
    const { apply, at, text, mode, line, root } = machine()
    await apply(config)
    assert.match(line('etc/passwd', 'app') ?? '', /^app:x:2000:2000::\/home\/service:/)
    assert.match(text('home/service/.ssh/authorized_keys'), /^K$/m)
    assert.match(line('etc/passwd', 'old') ?? '', /:\/bin\/bash$/)
    assert.match(line('etc/group', 'docker') ?? '', /\bold\b/)
    const [directory, file] = [lstatSync(at('srv/data')), lstatSync(at('srv/data/a'))]
    assert.equal([mode('srv/data'), directory.uid, directory.gid], ['750', 2000, 7])
    assert.equal([mode('srv/data/a'), file.uid, file.nlink], ['600', inspectHost(root).account('core')?.uid, 2])
    assert.equal([text('srv/soft'), text('etc/hostname')], ['$private_ipv4 ü', 'web-1'])
    assert.is(text('etc/systemd/system/a.service.d/1.conf'), '[Unit]')
    assert.ok(lstatSync(at('etc/systemd/system/multi-user.target.wants/a.service')).isSymbolicLink())
    assert.is(readlinkSync(at('etc/systemd/system/b.service')), '/dev/null')
    assert.equal(await apply(config), [], 'applied again, it changes nothing')
  })

test('text is appended once, and the file keeps its owner', async () => {
  const { apply, text, at } = machine()
  const path = '/home/old/.ssh/authorized_keys'
  const config = `${HEAD}storage: {files: [{path: ${path}, append: [{inline: more}]}]}`
  await apply(config)
  assert.equal(await apply(config), [])
  assert.equal([text(path), lstatSync(at(path)).uid], ['ssh-rsa FOREIGN\nmore', 1500])
})

test("a file in Fedora's /var/home is in the user's home directory", async () => {
  const { apply, at } = machine()
  await apply(`${HEAD}storage: {files: [{path: /var/home/old/a}]}`)
  assert.ok(existsSync(at('home/old/a')))
})

test('only units that would start at boot are started, and the update files can disable reboots', () => {
  const units = [
    { name: 'a.service', enabled: true, contents: UNIT },
    { name: 'b@.service', enabled: true, contents: UNIT },
    { name: 'c.service', enabled: true, contents: UNIT.replace('multi-user', 'shutdown') },
    { name: 'etcd-member.service', enabled: true },
  ]
  const links = [{ path: '/etc/systemd/system/timers.target.wants/d.timer', target: '../d.timer' }]
  const files = [{ path: '/etc/flatcar/update.conf', contents: { source: 'data:,REBOOT_STRATEGY%3Doff' } }]
  const { config } = accepted(readUserData(Buffer.from(ignition({ systemd: { units }, storage: { links, files } }))))
  assert.equal(config.activated, ['a.service', 'd.timer'])
  assert.is(readDaemonSettings(config).reboots?.strategy, 'off')
})

test('remote contents are requested with their headers and verified', async () => {
  const server = createServer((request, response) => response.end(request.headers['x-word'])).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const source = `http://127.0.0.1:${(server.address() as AddressInfo).port}/a`
  const read = async (value: string) => {
    const contents = {
      source,
      httpHeaders: [{ name: 'X-Word', value: `${value}\n` }],
      verification: { hash: sha512('right') },
    }
    const bytes = Buffer.from(ignition({ storage: { files: [{ path: '/a', contents }] } }))
    const context = { note: () => undefined, signal: new AbortController().signal }
    return readUserData(bytes, { downloads: await download(accepted(readUserData(bytes)).remote, context) })
  }
  try {
    assert.is(accepted(await read('right')).config.write_files?.[0]?.content?.text, 'right')
    assert.match((await read('wrong')).findings[0]?.message ?? '', /do not match verification\.hash/)
  } finally {
    server.close().closeAllConnections()
  }
})

const file = (fields: string) => `${HEAD}storage:\n  files:\n  - ${fields}`

const FINDINGS: readonly (readonly [text: string, expected: RegExp])[] = [
  ...['disks', 'raid', 'luks', 'filesystems'].map(
    (name) =>
      [`${HEAD}storage:\n  ${name}:\n  - device: /dev/vdb`, new RegExp(`^4 error storage.${name} cannot`)] as const,
  ),
  [ignition({ kernelArguments: { shouldExist: ['quiet'] } }), /^5 error .*kernelArguments/],
  [`${HEAD}ignition: {config: {merge: [{source: "https://a.example"}]}}`, /^3 error ignition\.config cannot/],
  ['{"ignition": {"version": "2.2.0"}}', /^1 error Ignition 2\.2\.0 is not supported/],
  ['passwd:\n  users: []', /^1 error .*without a variant/],
  ['#cloud-config\nvariant: flatcar', /^2 error .*no version/],
  [`${HEAD}sytemd: {}`, /^3 warning .*did you mean systemd/],
  [file('{path: /a, contents: {local: a}}'), /^5 error local cannot be applied: run "butane/],
  [file('{path: /a, contents: {source: "s3://a/b"}}'), /^5 error .*cannot be fetched/],
  [file('{path: /a, contents: {source: "data:;base64,YQ"}}'), /^5 error .*truncated/],
  [file('{path: /a, mode: 644}'), /^5 warning 644 is decimal/],
  [file('path: /a\n    user: {name: nobody9}'), /^6 error there is no such user/],
  [file('{path: /a}\n  - {path: /a}'), /^6 error .*listed twice/],
  [file('{path: /etc/group, contents: {inline: a}}'), /^5 warning .*is replaced/],
  [file('{path: /etc/group, overwrite: false, contents: {inline: a}}'), /^5 error .*already exists/],
  [file('{path: /home/old/.ssh/authorized_keys, contents: {inline: a}}'), /^5 error .*already exists/],
  [`${HEAD}storage: {links: [{path: /home, target: /srv, overwrite: true}]}`, /^3 error \/home is a directory/],
  [`${HEAD}systemd:\n  units:\n  - {name: podman.socket, enabled: true}`, /^5 warning there is no unit podman/],
  [`${HEAD}passwd: {users: [{name: a, uid: 1500}]}`, /^3 error another user/],
]

for (const [text, expected] of FINDINGS)
  test(`finding: ${expected.source}`, () => {
    const { findings } = readUserData(Buffer.from(text), { host: inspectHost(machine().root) })
    assert.match(findings.map(({ line, severity, message }) => `${line} ${severity} ${message}`).join('\n'), expected)
    assert.is(findings.length, 1)
  })

test('a setuid bit that Ignition would ignore causes a warning', () => {
  const warningsIn = (version: string) => {
    const config = { ignition: { version }, storage: { files: [{ path: '/a', mode: 0o4755 }] } }
    return readUserData(Buffer.from(JSON.stringify(config))).findings.map(({ severity }) => severity)
  }
  assert.equal([warningsIn('3.3.0'), warningsIn('3.6.0')], [['warning'], []])
})

test.run()
