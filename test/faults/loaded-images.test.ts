// deadline: 300 s
/** Loaded images on machines with systemd, their own Docker and NAT, while machines fail and leave. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, Pod } from '../../crds/index.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { NAT_FLEET_REQUIREMENTS, type NatFleet, prepareNatFleet, startNatFleet } from '../support/lab/nat-fleet.ts'
import { buildImageArchive } from '../support/pods/image-archive.ts'
import { isReady } from '../support/pods/pod-machine.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { removeTree, tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

await prepareNatFleet()
const test = suiteOf('loaded images in a fleet', { needs: [...NAT_FLEET_REQUIREMENTS, 'docker', 'kubectl'] })
const IN_DEFAULT = { namespace: 'default' }
const TIMEOUT = { timeoutMs: 90_000 }
let fleet: NatFleet

const run = (...args: string[]) => flotilla(args, { kubeconfig: fleet.product.kubeconfig, ...TIMEOUT })

/** Returns the image's ID. */
async function load(name: string, build: string, machines: readonly string[], fillerBytes = 16): Promise<string> {
  const { id, bytes } = buildImageArchive(name, build, { fillerBytes })
  const file = join(tempDir(), 'image.tar')
  writeFileSync(file, bytes)
  const { code, stderr } = await run('image', 'load', file, ...machines.flatMap((machine) => ['-m', machine]))
  assert.is(code, 0, stderr)
  return id
}

async function createPod(name: string, nodeName: string, image: string): Promise<void> {
  const spec = { nodeName, terminationGracePeriodSeconds: 1, containers: [{ name: 'c', image }] } as Pod['spec']
  await fleet.product.admin.create(Pod, { metadata: { name }, spec }, IN_DEFAULT)
}

async function assertRuns(name: string, id: string): Promise<void> {
  const read = () => fleet.product.admin.get(Pod, name, IN_DEFAULT)
  await until(async () => isReady(await read()), { what: `${name} is Ready`, ...TIMEOUT })
  assert.match((await read()).status?.containerStatuses?.[0]?.imageID ?? '', id)
}

async function setAgent(machine: string, verb: 'start' | 'stop'): Promise<void> {
  await fleet.on(machine, `systemctl ${verb} flotilla-agent`)
  const hasChanged = async () => isMachineReady(await fleet.product.admin.get(Machine, machine)) === (verb === 'start')
  await until(hasChanged, { what: `${machine} after ${verb}`, ...TIMEOUT })
}

test.before(async () => {
  fleet = await startNatFleet({ m1: 'public', m2: 'nat', m3: 'nat' }, ['--lease-duration', '15s'])
  for (const machine of fleet.machines)
    await until(async () => (await run('exec', machine, '--', 'true')).code === 0, {
      what: `exec on ${machine}`,
      ...TIMEOUT,
    })
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
  if (fleet) removeTree(fleet.product.dataDir)
})

test('an image is copied between machines behind NAT, past a holder that has lost it', async () => {
  const id = await load('large:1', 'large', ['m1', 'm2'], 200_000_000)
  await fleet.on('m1', 'docker rmi large:1')
  await createPod('large', 'm3', 'large:1')
  await assertRuns('large', id)
})

test('a machine that was down during a load runs the new build', async () => {
  await load('web:latest', 'old', [])
  await setAgent('m3', 'stop')
  const id = await load('web:latest', 'new', [])
  await createPod('web', 'm3', 'web')
  await setAgent('m3', 'start')
  await assertRuns('web', id)
})

test('replaced builds are removed without disk pressure', async () => {
  const ids: string[] = []
  for (const build of ['1', '2', '3']) ids.push(await load('often:latest', build, ['m1']))
  const listStored = async () => {
    const stored = await fleet.on('m1', 'docker images -aq --no-trunc')
    return ids.filter((id) => stored.includes(id))
  }
  await until(async () => (await listStored()).join() === ids[2], { what: 'only the last build remains', ...TIMEOUT })
})

test('removing the only holder of an image keeps the image', async () => {
  const id = await load('rare:1', 'rare', ['m2'])
  const { code, stderr } = await run('machine', 'remove', 'm2')
  assert.is(code, 0, stderr)
  assert.match(stderr, /only available copy of these loaded images: .*rare:1/)
  await createPod('rare', 'm1', 'rare:1')
  await assertRuns('rare', id)
})

test.run()
