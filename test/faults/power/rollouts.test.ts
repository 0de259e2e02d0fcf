// deadline: 1200 s
/** An atomic apply loses its command, its terminal or the leading server. It must end on one version by itself. */
import * as assert from 'uvu/assert'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease, Rollout } from '../../../crds/index.ts'
import { isFinished } from '../../../lib/domain/rollouts/state.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'
import { HOSTS, IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('power: Rollouts', { needs: NEEDS })
const SLOW = { timeoutMs: 240_000 }
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

/** Returns the name of a file with a ConfigMap, and a Deployment whose pod stores both versions when it starts. */
function writeRelease(namespace: string, host: string, version: string): string {
  const script = version === 'bad' ? 'echo no database; exit 1' : `echo ${version} $WORD >/tmp/v; exec sleep 9999`
  const env = [{ name: 'WORD', valueFrom: { configMapKeyRef: { name: 'web', key: 'word' } } }]
  const containers = [{ name: 'web', image: IMAGE, command: ['sh', '-c', script], env }]
  const labels = { app: 'web' }
  const template = { metadata: { labels }, spec: { nodeName: host, terminationGracePeriodSeconds: 1, containers } }
  const metadata = { name: 'web', namespace }
  const spec = { selector: { matchLabels: labels }, strategy: { type: 'Recreate' }, template }
  const objects = [
    { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { word: version } },
    { apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec },
  ]
  return fleet.write(`${namespace}-${version}.yaml`, objects.map((each) => JSON.stringify(each)).join('\n---\n'))
}

/** Runs the apply until it has changed the Deployment, and then sends it the signals. */
async function interruptApply(file: string, signals: readonly string[]): Promise<void> {
  const timeout = file.includes('-bad.yaml') ? '20s' : '5m'
  await fleet.run(`
    flotilla apply -f ${file} --atomic --min-ready 15s --timeout ${timeout} >${file}.log 2>&1 &
    until grep -q 'deployment.apps/web configured' ${file}.log; do kill -0 $! || exit 1; sleep 0.1; done
    for signal in ${signals.join(' ')}; do kill -$signal $! 2>/dev/null; sleep 0.01; done
    wait $!
    ! grep 'nothing reverts' ${file}.log`)
}

async function deployOld(namespace: string, host: string): Promise<void> {
  await fleet.kubectl(`create namespace ${namespace}`)
  await fleet.flotilla(`apply -f ${writeRelease(namespace, host, 'old')} --wait --min-ready 0`)
}

/** Waits for the end of the Rollout. The pod and the ConfigMap must then have the version of its phase. */
async function expectVersion(namespace: string, versionByPhase: Readonly<Record<string, string>>): Promise<void> {
  const findEnded = async () => (await fleet.admin.list(Rollout, { namespace })).items.find(isFinished)
  const { phase = '' } = (await until(findEnded, { what: `the Rollout of ${namespace} ends`, ...SLOW })).status ?? {}
  const version = versionByPhase[phase]
  assert.ok(version, `${namespace}: ${phase}`)
  const readPod = async () => (await fleet.shell(`flotilla exec deployment/${namespace}/web -- cat /tmp/v`)).output
  await untilMatches(readPod, new RegExp(`^${version} ${version}$`, 'm'), SLOW)
  assert.is(await fleet.kubectl(`get configmap web -n ${namespace} -o jsonpath={.data.word}`), version)
}

test('a good release is completed, and a bad one reverted, after SIGKILL', async () => {
  const run = async (version: string, expected: Record<string, string>): Promise<void> => {
    const namespace = `killed-${version}`
    await deployOld(namespace, 'host1')
    await interruptApply(writeRelease(namespace, 'host1', version), ['KILL'])
    await expectVersion(namespace, expected)
  }
  await Promise.all([run('good', { Succeeded: 'good' }), run('bad', { Reverted: 'old' })])
  assert.match(
    (await fleet.shell('flotilla status -n killed-bad')).output,
    /the changes were reverted[\s\S]*no database/,
  )
})

test('a closed terminal, which can send SIGHUP twice, leaves one version', async () => {
  // The second signal can end the command before it has canceled the Rollout.
  const run = async (version: string, expected: Record<string, string>): Promise<void> => {
    const namespace = `hung-up-${version}`
    await deployOld(namespace, 'host2')
    await interruptApply(writeRelease(namespace, 'host2', version), ['HUP', 'HUP'])
    await expectVersion(namespace, expected)
  }
  await Promise.all([run('good', { Succeeded: 'good', Reverted: 'old' }), run('bad', { Reverted: 'old' })])
})

test('another server continues when the leader loses power', async () => {
  const { spec } = await fleet.admin.get(Lease, CONTROLLERS_LEASE, { namespace: 'default' })
  const leader = HOSTS.find((host) => spec?.holderIdentity?.startsWith(host))
  assert.ok(leader, String(spec?.holderIdentity))
  const other = HOSTS.find((host) => host !== leader) ?? ''
  const versions = ['good', 'bad']
  await Promise.all(versions.map((version) => deployOld(`cut-${version}`, other)))
  await Promise.all(versions.map((version) => interruptApply(writeRelease(`cut-${version}`, other, version), ['KILL'])))
  await fleet.cut([leader])
  try {
    await expectVersion('cut-good', { Succeeded: 'good' })
    await expectVersion('cut-bad', { Reverted: 'old' })
  } finally {
    await fleet.boot([leader])
    await fleet.waitUntilBack([leader])
  }
})

test.run()
