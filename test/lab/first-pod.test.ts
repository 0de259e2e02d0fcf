// extended, deadline: 240 s
/** An image that is loaded into a new `up` fleet, which has no pod network yet. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../crds/index.ts'
import { Subnet } from '../../crds/subnet/subnet.ts'
import { isApiError } from '../../lib/client/api-error.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { buildImageArchive } from '../support/pods/image-archive.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const test = suiteOf('the first pod of a fleet', { needs: ['lab', 'nftables', 'docker', 'kubectl'] })
const IMAGE = 'sleeper:1'
const IN_DEFAULT = { namespace: 'default' }
const OWN_NETWORK = { metadata: { name: 'flannel' }, spec: { cidr: '10.200.0.0/16' } }

async function loadImage(fleet: LabFleet): Promise<void> {
  const archive = join(tempDir(), 'image.tar')
  writeFileSync(archive, buildImageArchive(IMAGE, '1').bytes)
  const { code, stderr } = await flotilla(['image', 'load', archive], { ...fleet.product, timeoutMs: 120_000 })
  assert.is(code, 0, stderr)
}

async function runPod({ product: { admin } }: LabFleet): Promise<string> {
  const spec = { containers: [{ name: 'main', image: IMAGE }] } as Pod['spec']
  await admin.create(Pod, { metadata: { name: 'first' }, spec }, IN_DEFAULT)
  const findAddress = async () => {
    const { status } = await admin.get(Pod, 'first', IN_DEFAULT)
    return status?.phase === 'Running' && status.podIP
  }
  return until(findAddress, { what: 'the pod runs', timeoutMs: 20_000 })
}

test('it starts without a restart of Docker, and the network then stays', async () => {
  await using fleet = await startLabFleet(1)
  await loadImage(fleet)
  const readDockerPid = () => fleet.on('m1', 'systemctl show -P MainPID docker')
  const pid = await readDockerPid()
  assert.match(await runPod(fleet), /^10\.24\d\./)
  assert.is(await readDockerPid(), pid)
  assert.ok(isApiError(await fleet.product.admin.create(Subnet, OWN_NETWORK).catch((error: unknown) => error), 409))
})

for (const verb of ['create', 'apply'])
  test(`it gets an address in a network that the user adds after the load, with kubectl ${verb}`, async () => {
    await using fleet = await startLabFleet(1)
    await loadImage(fleet)
    const manifest = join(tempDir(), 'network.json')
    writeFileSync(manifest, JSON.stringify({ apiVersion: Subnet.apiVersion, kind: Subnet.kind, ...OWN_NETWORK }))
    await fleet.kubectl(verb, '-f', manifest)
    assert.match(await runPod(fleet), /^10\.200\./)
  })

test.run()
