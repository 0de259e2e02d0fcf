// deadline: 120 s
/** CLI messages about volumes that depend on one machine. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DIRECTORY_MACHINE, DIRECTORY_PROVISIONER } from '../../../crds/keys/volumes.ts'
import { PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { DataCopy } from '../../../crds/machine/data-copy.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('volumes that depend on one machine')
const SIZE = { storage: '1Mi' }
const COMMON = { accessModes: ['ReadWriteOnce'], storageClassName: 'manual' }
let fleet: ControlPlane

const flotilla = (args: string, stdin = '') => runCommand(args.split(' '), { kubeconfig: fleet.kubeconfig, stdin })
const volumeWhere = (name: string, holds: (volume: PersistentVolume) => boolean) =>
  until(async () => holds(await fleet.admin.get(PersistentVolume, name)), {
    what: `${name}: ${holds}`,
    timeoutMs: 30_000,
  })

/** Creates a machine with the bound volumes NAME-directory and NAME-disk. */
async function machineWithVolumes(machine: string): Promise<void> {
  const client = fleet.admin
  await client.create(Machine, { metadata: { name: machine } })
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: [machine] }]
  const sources = {
    directory: { csi: { driver: DIRECTORY_PROVISIONER, volumeHandle: machine } },
    disk: { local: { path: '/disk' }, nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } },
  }
  for (const [type, source] of Object.entries(sources)) {
    const name = `${machine}-${type}`
    const metadata = { name, annotations: { [DIRECTORY_MACHINE]: machine } }
    await client.create(PersistentVolume, { metadata, spec: { ...COMMON, capacity: SIZE, ...source } })
    const spec = { ...COMMON, volumeName: name, resources: { requests: SIZE } }
    await client.create(PersistentVolumeClaim, { metadata: { name }, spec }, { namespace: 'default' })
    await volumeWhere(name, ({ status }) => status?.phase === 'Bound')
    await until(async () => (await client.get(DataCopy, name, { namespace: 'default' })).status?.role, {
      what: `the record of ${name}`,
    })
  }
}

test.before(async () => {
  fleet = await startControlPlane()
  for (const name of ['a', 'b', 'c']) await machineWithVolumes(name)
})
test.after(() => fleet[Symbol.asyncDispose]())

test('volume list -A lists all namespaces, and takes no name', async () => {
  for (const flags of ['-A', '-A -n kube-system'])
    assert.match((await flotilla(`volume list ${flags}`)).stdout, 'pvc/default/a-disk')
  assert.match((await flotilla('volume list -A pvc/a-disk')).stderr, 'cannot be used with the name of a volume')
})

for (const [command, machine] of [
  ['drain a', 'a'],
  ['machine remove b', 'b'],
  ['machine remove c --force', 'c'],
] as const)
  test(`${command} names the volumes of that machine, and succeeds`, async () => {
    const { code, stderr } = await flotilla(command)
    assert.is(code, 0, stderr)
    const expected = ['directory', 'disk'].map((type) => `claim default/${machine}-${type}`)
    assert.equal([...(stderr.match(/claim default\/[\w-]+/g) ?? [])], expected)
    if (command.includes('remove'))
      await volumeWhere(`${machine}-directory`, ({ status }) => status?.reason === 'MachineRemoved')
  })

test('a claim with a dataSource is stored with a warning', async () => {
  const spec = {
    ...COMMON,
    resources: { requests: SIZE },
    dataSource: { kind: 'PersistentVolumeClaim', name: 'a-disk' },
  }
  const claim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'copy' }, spec }
  assert.match(
    (await flotilla('apply -f -', JSON.stringify(claim))).stderr,
    /spec\.dataSource: .* not supported: the claim stays Pending/,
  )
})

test('a purge names the volumes that it deletes', async () => {
  const root = tempDir()
  const agent = join(root, 'var/lib/flotilla/agent')
  for (const directory of ['volumes/pvc-1', 'volumes/pvc-2', 'volume-claims'])
    mkdirSync(join(agent, directory), { recursive: true })
  writeFileSync(join(agent, 'volume-claims/pvc-1'), 'shop/data')
  const script = readFileSync(join(import.meta.dirname, '../../../bin/install/files/deb/postrm'), 'utf8')
  const output = await runOrThrow('sh', ['-c', script.replace(/\/(var|etc|run)\//g, `${root}$&`), 'postrm', 'purge'])
  assert.match(output, /only copy.*\n.*\/pvc-1 \(claim shop\/data\)\n.*\/pvc-2\n$/)
})

test.run()
