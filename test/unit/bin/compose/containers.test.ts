/** The mapping of what Docker gives a container: file owners, tmpfs, init, sysctls and its own API. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { FleetFacts, LocalFile } from '../../../../bin/compose/mapping/input.ts'
import { losesText } from '../../../../bin/compose/variables/templates.ts'
import { DOCKER_INIT, TMPFS } from '../../../../crds/keys/workloads.ts'
import {
  checkFileOwners,
  checkTmpfs,
  type FileAccess,
  formatFileAccess,
  readFileOwners,
} from '../../../../crds/kubernetes/docker-mounts.ts'
import { assertMessages, DIRECTORY, map } from './mapped-project.ts'

const test = suite('Compose containers')
const KEY: LocalFile = {
  path: '',
  content: Buffer.from('key'),
  mode: 0o600,
  ownerId: 1000,
  groupId: 1000,
  hasCheckoutOwner: true,
}
const OLD_FLEET = { hasDockerContainers: false }

/** The `UID:GID:MODE` of a secret's file. */
function accessOf(user: string, file: Partial<LocalFile>, fleet: Partial<FleetFacts> = {}, keys: object = {}): string {
  const template = map(
    { db: { user, secrets: [{ source: 'key', target: '/key', ...keys }] } },
    {
      definitions: { secrets: { key: { file: `${DIRECTORY}/key` } } },
      paths: { key: { type: 'file', files: [{ ...KEY, ...file }], databaseFile: undefined } },
      fleet,
    },
  ).template('db')
  const [{ mode }] = template.spec.volumes[0].secret.items
  return formatFileAccess(readFileOwners(template).get('/key') ?? { uid: 0, gid: 0, mode })
}

test('a file keeps its owner only where that can matter', () => {
  assert.is(accessOf('', { mode: 0o644 }), '0:0:644')
  assert.is(accessOf('', {}), '1000:1000:600')
  assert.is(accessOf('472:0', {}), '472:0:600')
  assert.is(accessOf('999', { ownerId: 0, groupId: 999, mode: 0o640, hasCheckoutOwner: false }), '0:999:640')
  assert.is(accessOf('999', {}, OLD_FLEET), '0:0:444')
})

test('neither another checkout nor an upgrade takes a file from the user of the image', () => {
  const deployed = (access: FileAccess) => ({ deployedFiles: new Map([['db', new Map([['/key', access]])]]) })
  assert.is(accessOf('', {}, deployed({ uid: 7, gid: 7, mode: 0o600 })), '7:7:600')
  const upgraded = deployed({ uid: 0, gid: 0, mode: 0o444 })
  for (const user of ['', 'root']) assert.is(accessOf(user, {}, upgraded), '0:0:444')
  assert.is(accessOf('', { ownerId: 0, groupId: 0, hasCheckoutOwner: false }, upgraded), '0:0:444')
  for (const fleet of [upgraded, OLD_FLEET]) assert.is(accessOf('', {}, fleet, { uid: '9', mode: 0o400 }), '0:0:444')
  assert.is(accessOf('9', {}, upgraded), '9:0:600')
})

test('init and tmpfs are annotations, and an old fleet gets one warning instead', () => {
  const services = { web: { init: true, tmpfs: ['/run:uid=5,exec', '/tmp'] } }
  const { annotations } = map(services).template('web').metadata
  assert.equal([annotations[DOCKER_INIT], annotations[TMPFS]], ['true', '{"/run":"uid=5,exec","/tmp":""}'])
  const old = map(services, { fleet: OLD_FLEET })
  assert.is(old.template('web').spec.shareProcessNamespace, true)
  assertMessages(old.warnings, /flotilla upgrade/)
})

test('special mode bits and options of other mounts are invalid', () => {
  for (const value of ['{"/a":"0:0:4755"}', '{"a":"0:0:600"}', '{"/a":"-1:0:600"}', '['])
    assert.ok(checkFileOwners(value), value)
  assert.ok(checkTmpfs('{"/a":"size=1m,bind"}'))
})

test('a VPN gets its device, and its sysctl if all agents and the namespace allow it', () => {
  const services = { vpn: { devices: ['/dev/net/tun'], sysctls: { 'net.ipv4.ip_forward': 1 } } }
  const allowedSysctls = new Map([['m1', ['net.ipv4.*']]])
  const mapped = map(services, { fleet: { allowedSysctls } })
  assert.equal([mapped.refusals, mapped.template('vpn').spec.securityContext.sysctls.length], [[], 1])
  assertMessages(map(services, { fleet: { allowedSysctls, securityLevel: 'baseline' } }).warnings, /"baseline" forbids/)
  allowedSysctls.set('m2', [])
  assertMessages(map(services, { fleet: { allowedSysctls } }).warnings, /agent of m2 with "--allowed-unsafe-sysctls/)
})

test("services that depend on Docker's API are told their equivalents", () => {
  const socket = { type: 'bind', source: '/var/run/docker.sock', target: '/var/run/docker.sock' }
  const { warnings, refusals } = map({
    a: {
      labels: {
        'traefik.http.routers.a.rule': 'Host(`a.example`) && PathPrefix(`/api`)',
        'traefik.http.services.a.loadbalancer.server.port': 3000,
      },
    },
    b: { labels: { caddy: 'b.example, https://www.b.example', 'caddy.reverse_proxy': '{{upstreams 81}}' } },
    c: { environment: { VIRTUAL_HOST: 'c.example' }, expose: ['82'] },
    d: { image: 'containrrr/watchtower:1', volumes: [socket] },
  })
  assert.equal(refusals, [])
  assertMessages(
    warnings.filter((warning) => warning.includes('cannot work')),
    /{host: a.example, port: 3000, path: \/api}/,
    /{host: \[b.example, www.b.example\], port: 81}/,
    /{host: c.example, port: 82}/,
    /watchtower .*--pull always/,
  )
})

test('the loss of a value is told from an edit beside a variable that was always empty', () => {
  const loses = (template: string, deployed: string) => losesText(template, ['X'], deployed, template.replace('$X', ''))
  assert.ok(loses('$X', 'word'))
  assert.ok(loses('$X/data', '/srv/data'))
  assert.ok(loses('db://app:$X@a-longer-name', 'db://app:word@db'))
  assert.not.ok(loses('db://app:$X@db', 'db://app:@db2'))
  assert.not.ok(loses('serve $X -n 1', 'serve -n 10'))
})

test.run()
