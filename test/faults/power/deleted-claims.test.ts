// deadline: 900 s
/** The deletion of a claim can be undone although the power was cut during it. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { HOSTS, IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('deleted claims and power cuts', { needs: NEEDS })
const SLOW = { timeoutMs: 120_000 }
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const pod = (name: string) => `{apiVersion: v1, kind: Pod, metadata: {name: ${name}}, spec: {
  terminationGracePeriodSeconds: 0, volumes: [{name: data, persistentVolumeClaim: {claimName: ${name}}}],
  containers: [{name: main, image: '${IMAGE}', command: [sleep, '9999'], volumeMounts: [{name: data, mountPath: /data}]}]}}`
const inPod = (name: string, script: string) =>
  until(() => fleet.kubectl(`exec ${name} -- sh -c '${script}'`), { what: `a command in ${name}`, ...SLOW })

/** Leaves an unused claim with a file, and returns its host. */
async function fillClaim(name: string): Promise<string> {
  const spec = '{accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}'
  await fleet.apply(
    `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: ${name}}, spec: ${spec}}`,
    pod(name),
  )
  await inPod(name, 'echo rows >/data/orders && sync && echo done')
  const host = await fleet.kubectl(`get pod ${name} -o jsonpath={.spec.nodeName}`)
  await fleet.kubectl(`delete pod ${name}`)
  return host
}

async function assertRevertible(name: string): Promise<void> {
  const isListed = async () => new RegExp(`${name}.*kept until`, 's').test(await fleet.flotilla('volume list'))
  await until(isListed, { what: 'the kept copy', ...SLOW })
  await fleet.flotilla(`volume revert pvc/${name}`)
  await fleet.apply(pod(name))
  assert.is(await inPod(name, 'cat /data/orders'), 'rows')
}

test('all hosts lose power just after the deletion', async () => {
  await fillClaim('interrupted')
  await fleet.kubectl('delete pvc interrupted')
  await fleet.cut()
  await fleet.boot()
  await fleet.waitUntilBack()
  await assertRevertible('interrupted')
})

test('the claim is deleted while its host has no power', async () => {
  const host = await fillClaim('absent')
  await fleet.cut([host])
  const via = HOSTS.find((name) => name !== host)
  await until(() => fleet.kubectl('delete pvc absent --ignore-not-found', via).then(() => true), {
    what: 'the deletion',
    ...SLOW,
  })
  await fleet.boot([host])
  await fleet.waitUntilBack()
  await assertRevertible('absent')
})

test.run()
