/** The server's protection of loaded images. No machine stores them. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ConfigMap, LoadedImage, Unit } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { COMMAND_USER_AGENT } from '../../../lib/client/client-config.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'

const test = suite('removing loaded images')
let fleet: ControlPlane

const flotilla = (line: string) => runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig })

/** Records the image `NAME:1`, and creates a Unit with these settings. */
async function prepare(name: string, settings: Partial<Unit['spec']>): Promise<void> {
  const spec = {
    reference: `${name}:1`,
    id: `sha256:${'0'.repeat(64)}`,
    sizeBytes: 1,
    loadedAt: new Date().toISOString(),
  }
  await fleet.admin.create(LoadedImage, { metadata: { name }, spec })
  const content = '[Service]\nExecStart=/usr/bin/docker run $IMAGE\n'
  await fleet.admin.create(Unit, { metadata: { name: `${name}.service` }, spec: { content, ...settings } })
}

async function isRecorded(name: string): Promise<boolean> {
  const { items } = await fleet.admin.list(LoadedImage)
  return items.some(({ metadata }) => metadata.name === name)
}

test.before(async () => {
  fleet = await startControlPlane()
  const metadata = { name: 'images', namespace: 'default' }
  await fleet.admin.create(ConfigMap, { metadata, data: { web: 'config-map:1' } })
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const USES: Record<string, Partial<Unit['spec']>> = {
  'drop-in': { dropIns: [{ name: 'image.conf', content: '[Service]\nEnvironment=IMAGE=drop-in:1\n' }] },
  variable: { environment: [{ name: 'IMAGE', value: 'variable:1' }] },
  'config-map': { environment: [{ name: 'IMAGE', configMapKeyRef: { name: 'images', key: 'web' } }] },
}

for (const [name, settings] of Object.entries(USES))
  test(`an image that a Unit names in a ${name} is removed only by force`, async () => {
    await prepare(name, settings)
    const refusal = `${name}:1 is in use by unit/${name}.service`
    assert.match(await fleet.admin.delete(LoadedImage, name).then(() => 'deleted', String), refusal)
    assert.match((await flotilla(`delete loadedimage ${name}`)).stderr, refusal)
    assert.match((await flotilla(`image remove ${name}:1`)).stderr, refusal)
    assert.is((await flotilla(`image remove ${name}:1 --force`)).code, 0)
    assert.is(await isRecorded(name), false)
  })

test('an unused image needs no force', async () => {
  await prepare('unused', {})
  await fleet.admin.delete(LoadedImage, 'unused')
  assert.is(await isRecorded('unused'), false)
})

test('the request of "image remove --force" in release 0.4.0 is accepted', async () => {
  await prepare('legacy', { environment: [{ name: 'IMAGE', value: 'legacy:1' }] })
  const client = connect({ kubeconfigPath: fleet.kubeconfig, userAgent: COMMAND_USER_AGENT })
  await client.delete(LoadedImage, 'legacy').finally(() => client.close())
  assert.is(await isRecorded('legacy'), false)
})

test.run()
