/** The mapping of volumes, mounted files, secrets and configs. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { FleetMachines, LocalPath } from '../../../../bin/compose/mapping/input.ts'
import { SAME_MACHINE_AS } from '../../../../crds/keys/volumes.ts'
import { FILE_OWNERS, FILL_FROM_IMAGE } from '../../../../crds/keys/workloads.ts'
import type { Json } from '../../../support/api/raw-api.ts'
import { assertMessages, DIRECTORY, type Mapped, map } from './mapped-project.ts'

const test = suite('Compose storage')
const CLAIM = 'PersistentVolumeClaim'
const ABSENT: LocalPath = { type: 'absent' }

const volume = (source: string, settings = {}) => ({ type: 'volume', source, target: `/${source}`, ...settings })
const bind = (path: string, target: string, settings = {}) => {
  return { type: 'bind', source: path.startsWith('/') ? path : `${DIRECTORY}/${path}`, target, ...settings }
}
const directory = (path: string, databaseFile?: string): LocalPath => {
  return {
    type: 'directory',
    files: [{ path, content: Buffer.from('text'), mode: 0o600, ownerId: 1000, groupId: 1000, hasCheckoutOwner: true }],
    databaseFile,
  }
}
const claimsOf = (mapped: Mapped, service: string): string[] =>
  mapped.template(service).spec.volumes.flatMap((entry: Json) => entry.persistentVolumeClaim?.claimName ?? [])
const withClaim = (name: string, isBound = true) => ({ claims: new Map([[name, { isBound }]]) })

test('a writer is a StatefulSet whose new volumes are filled from the image', () => {
  const mapped = map({
    db: {
      volumes: [volume('db_data'), volume('raw', { volume: { nocopy: true } }), { type: 'volume', target: '/log' }],
    },
    reader: { scale: 2, volumes: [volume('db_data', { read_only: true })] },
  })
  assert.equal([mapped.names('StatefulSet'), mapped.names('Deployment')], [['db'], ['reader']])
  assert.equal(mapped.names(CLAIM), ['db-data', 'db-log', 'raw'])
  assert.is(mapped.template('db').metadata.annotations[FILL_FROM_IMAGE], 'db-data,db-log')
  assert.equal(mapped.refusals, [])
})

test('two writers of one service are refused', () => {
  const { refusals } = map({ db: { deploy: { replicas: 2 }, volumes: [volume('data')] } })
  assertMessages(refusals, /^service db: deploy.replicas: 2 replicas would write to the volume at \/data/)
})

test('all services that are connected by volumes declare one claim', () => {
  const mapped = map({
    a: { volumes: [volume('first')] },
    b: { volumes: [volume('second')] },
    both: { volumes_from: ['a', 'b:ro'] },
    other: { volumes: [volume('third')] },
  })
  assert.equal(claimsOf(mapped, 'b'), ['second', 'first'])
  assert.equal(mapped.container('b').volumeMounts, [{ name: 'second', mountPath: '/second' }])
  assert.is(mapped.container('both').volumeMounts[1].readOnly, true)
  assert.equal(claimsOf(mapped, 'other'), ['third'])
  assert.is(mapped.find(CLAIM, 'first').metadata.annotations[SAME_MACHINE_AS], 'second')
})

test('volumes whose claims would have one name are refused', () => {
  const { refusals } = map({ db: { volumes: [volume('a_b'), volume('a-b')] } })
  assertMessages(refusals, /the volume a-b and the volume a_b would both be pvc\/a-b/)
})

test('an external volume must exist, and is not one of the objects', () => {
  const services = { db: { volumes: [volume('old')] } }
  const definitions = { volumes: { old: { external: true, name: 'legacy_db' } } }
  assertMessages(map(services, { definitions }).refusals, /flotilla volume import pvc\/legacy-db -n my-shop/)
  const mapped = map(services, { definitions, fleet: withClaim('legacy-db') })
  assert.equal([mapped.refusals, mapped.names(CLAIM), claimsOf(mapped, 'db')], [[], [], ['legacy-db']])
})

test('an absent directory is a claim that its subdirectories share, and an absent file is refused', () => {
  const services = { a: { volumes: [bind('data', '/data')] }, b: { volumes: [bind('data/logs', '/logs')] } }
  const paths = { data: ABSENT, 'data/logs': ABSENT }
  const mapped = map(services, { paths })
  assert.equal(mapped.container('b').volumeMounts, [{ name: 'dir-data', mountPath: '/logs', subPath: 'logs' }])
  assert.is(mapped.template('a').metadata.annotations[FILL_FROM_IMAGE], undefined)
  assert.equal(claimsOf(map(services, { paths, fleet: withClaim('dir-data-logs') }), 'b'), ['dir-data-logs'])

  const missing = map(
    { web: { volumes: [bind('nginx.conf', '/etc/nginx.conf')] } },
    { paths: { 'nginx.conf': ABSENT } },
  )
  assertMessages(missing.refusals, /\.\/nginx.conf does not exist/)
})

test('a directory with data is refused until its claim is bound', () => {
  const cases: readonly (readonly [LocalPath, string])[] = [
    [directory('PG_VERSION', 'PG_VERSION'), '/pg'],
    [directory('photo.jpg'), '/srv/uploads'],
    [{ type: 'unusable', isDirectory: true, problem: 'cannot be read' }, '/pg'],
  ]
  for (const [data, target] of cases) {
    const services = { db: { volumes: [bind('data', target)] } }
    const remedy = /"flotilla volume import pvc\/dir-data -n my-shop --from \/home\/anna\/my_shop\/data"/
    assertMessages(map(services, { paths: { data } }).refusals, remedy)
    assertMessages(map(services, { paths: { data }, fleet: withClaim('dir-data', false) }).refusals, remedy)
    const imported = map(services, { paths: { data }, fleet: withClaim('dir-data') })
    assert.equal([imported.refusals, claimsOf(imported, 'db'), imported.names('Secret')], [[], ['dir-data'], []])
    assertMessages(imported.warnings, /the files in \.\/data are not used/)
  }
})

test("an uploaded directory is read-only, and readable by the service's user", () => {
  const mapped = map({ web: { user: '1000', volumes: [bind('conf', '/conf')] } }, { paths: { conf: directory('a/b') } })
  const [{ secret }] = mapped.template('web').spec.volumes
  const [{ key, path, mode }] = secret.items
  const [{ subPath, readOnly }] = mapped.container('web').volumeMounts
  assert.equal([path, mode, readOnly], [`${subPath}/a/b`, 0o600, true])
  assert.is(mapped.template('web').metadata.annotations[FILE_OWNERS], '{"/conf/a/b":"1000:0:600"}')
  assert.is(mapped.secret(secret.secretName)[key], 'text')
  assertMessages(mapped.warnings, /\.\/conf is uploaded, so the container cannot write to it/)
})

test('a volume that Compose takes for a Windows drive causes a warning', () => {
  const mapped = map({ web: { volumes: [{ type: 'volume', target: 'a:/data' }] } })
  assert.match(mapped.warnings.join(), 'reads "a:/data" as a Windows path')
})

test('secrets and configs are files, and one without a value is refused', () => {
  const services = { web: { secrets: [{ source: 'token' }], configs: [{ source: 'site', mode: '0440' }] } }
  const definitions = { secrets: { token: { environment: 'TOKEN' } }, configs: { site: { content: 'a$b' } } }
  const mapped = map(services, { definitions, variables: new Map([['TOKEN', 'value']]) })
  const files = mapped.template('web').spec.volumes.map(({ secret }: Json, index: number) => {
    const [{ key, mode }] = secret.items
    return [mapped.container('web').volumeMounts[index].mountPath, mapped.secret(secret.secretName)[key], mode]
  })
  assert.equal(files, [
    ['/run/secrets/token', 'value', 0o444],
    ['/site', 'a$b', 0o440],
  ])
  assertMessages(map(services, { definitions }).refusals, /^secret token: environment: the variable TOKEN is not set/)
})

test("a service with a machine's path stays on that machine, with the services that share its volumes", () => {
  const services = {
    media: { volumes: [bind('/srv/media', '/media'), volume('cache')] },
    peer: { volumes: [volume('cache')] },
    clock: { volumes: [bind('/etc/localtime', '/etc/localtime', { read_only: true })] },
  }
  const onFleet = (facts: Partial<FleetMachines>): Mapped => {
    const machines = {
      names: ['m1', 'm2'],
      preferred: 'm1',
      byWorkload: new Map(),
      byPath: new Map(),
      byClaim: new Map(),
      ...facts,
    }
    return map(services, { fleet: { machines } })
  }
  const machinesOf = (mapped: Mapped) =>
    Object.keys(services).map((name) => mapped.template(name).spec.nodeSelector?.['kubernetes.io/hostname'])
  assert.equal(machinesOf(onFleet({})), ['m1', 'm1', undefined])
  assert.equal(machinesOf(onFleet({ byClaim: new Map([['cache', 'm2']]) })), ['m2', 'm2', undefined])
  assert.equal(machinesOf(onFleet({ byWorkload: new Map([['media', 'm2']]) })), ['m2', 'm2', undefined])
  assertMessages(onFleet({}).warnings, /^service media: volumes: \/srv\/media is a path on m1/)
  assertMessages(onFleet({ byWorkload: new Map([['media', 'gone']]) }).refusals, /belongs on gone, which is not in/)
})

test('NFS options become an nfs volume, and other options are refused without their values', () => {
  const withOptions = (options: object) =>
    map({ web: { volumes: [volume('share')] } }, { definitions: { volumes: { share: { driver_opts: options } } } })
  const nfs = withOptions({ type: 'nfs', o: 'addr=10.0.0.9,rw', device: ':/export' })
  assert.equal(nfs.template('web').spec.volumes[0].nfs, { server: '10.0.0.9', path: '/export' })
  const cifs = withOptions({ type: 'cifs', o: 'password=hunter2', device: '//nas/share' })
  assertMessages(cifs.refusals, /^volume share: driver_opts: /)
  assert.not.match(cifs.refusals.join(), 'hunter2')
})

test.run()
