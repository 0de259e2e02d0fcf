// deadline: 600 s
/** Loaded images across power cuts. */
import * as assert from 'uvu/assert'
import { Event, Pod } from '../../../crds/index.ts'
import { writeImageArchive } from '../../support/compose/image-archive.ts'
import { isReady } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { HOSTS, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('images and power cuts', { needs: NEEDS })
const IN_DEFAULT = { namespace: 'default' }
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
})

/** The image NAME:1 has its name in the file /NAME.txt. */
async function loadImage(name: string): Promise<void> {
  const { path } = writeImageArchive([{ name: `${name}:1`, files: { [`/${name}.txt`]: name }, config: {} }])
  await fleet.flotilla(`image load ${path}`)
}

async function powerCycle(hosts: readonly string[]): Promise<void> {
  await fleet.cut(hosts)
  await fleet.boot(hosts)
  await fleet.waitUntilBack(hosts)
}

function readFromImage(host: string, name: string): Promise<string> {
  return fleet.on(host, `docker run --rm --pull never --network none ${name}:1 cat /${name}.txt`)
}

test('an image is intact after a cut right after its load', async () => {
  await loadImage('fresh')
  await powerCycle(HOSTS)
  for (const host of HOSTS) assert.is(await readFromImage(host, 'fresh'), 'fresh')
})

test('a layer that comes back empty is replaced, although the container of a pod holds it', async () => {
  await loadImage('emptied')
  const containers = [{ name: 'c', image: 'emptied:1', command: ['sleep', '86400'] }]
  const spec = { nodeName: 'host3', tolerations: [{ operator: 'Exists' }], containers }
  await fleet.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'app' }, spec })
  const readPod = (): Promise<Pod> => fleet.admin.get(Pod, 'app', IN_DEFAULT)
  await until(async () => isReady(await readPod()), { what: 'the pod is ready', timeoutMs: 60_000 })

  const layer = '"$(dirname /var/lib/docker/overlay2/*/diff/emptied.txt)/.."'
  await fleet.on('host3', `cd ${layer} && truncate --size 0 link lower diff/emptied.txt && sync --file-system .`)
  await powerCycle(['host3'])
  const isRepaired = async (): Promise<boolean> => (await fleet.kubectl('exec app -- cat /emptied.txt')) === 'emptied'
  await until(isRepaired, { what: 'the pod runs the intact image', timeoutMs: 120_000 })
  const hasEvent = async (): Promise<boolean> => {
    const { items } = await fleet.admin.list(Event, IN_DEFAULT)
    return items.some(({ reason, involvedObject }) => reason === 'ImageRepaired' && involvedObject.name === 'host3')
  }
  await until(hasEvent, { what: 'the Event ImageRepaired' })
})

test.run()
