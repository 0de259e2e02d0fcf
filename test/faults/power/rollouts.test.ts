// deadline: 1500 s
/** An atomic apply of manifests or of a Compose project loses its command, its terminal or the leading server. It must end on one version by itself. */
import * as assert from 'uvu/assert'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import { Lease, Rollout } from '../../../crds/index.ts'
import { isFinished } from '../../../lib/domain/rollouts/state.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'
import { HOSTS, IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('power: Rollouts', { needs: [...NEEDS, 'compose'] })
const SLOW = { timeoutMs: 240_000 }
let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
})
test.after(() => fleet?.[Symbol.asyncDispose]())

const isCompose = (namespace: string): boolean => namespace.endsWith('-compose')

/** Runs a case as a good and a bad release, with manifests and with a Compose project. */
async function forEachRelease(name: string, run: (namespace: string, version: string) => Promise<void>): Promise<void> {
  const runVersion = (version: string) => ['', '-compose'].map((suffix) => run(`${name}-${version}${suffix}`, version))
  await Promise.all(['good', 'bad'].flatMap(runVersion))
}

/** Returns the name of a file with a Deployment `web`, whose pod stores two versions when it starts. */
function writeRelease(namespace: string, host: string, version: string): string {
  const script = version === 'bad' ? 'echo no database; exit 1' : `echo ${version} $WORD >/tmp/v; exec sleep 9999`
  const objects = isCompose(namespace)
    ? [toProject(namespace, host, version, script)]
    : toManifests(namespace, host, version, script)
  return fleet.write(`${namespace}-${version}.yaml`, objects.map((each) => JSON.stringify(each)).join('\n---\n'))
}

/** The release replaces the task, and changes a service that waits for `web`. */
function toProject(name: string, host: string, version: string, script: string): object {
  const deploy = { placement: { constraints: [`node.hostname==${host}`] } }
  const common = { image: IMAGE, environment: { WORD: version }, stop_grace_period: '1s', deploy }
  const server = (text: string) => ({ ...common, restart: 'always', command: ['sh', '-c', text.replace('$', '$$$$')] })
  const services = {
    migrate: { ...common, restart: 'no', command: 'true' },
    web: { ...server(script), depends_on: { migrate: { condition: 'service_completed_successfully' } } },
    front: { ...server('echo $WORD >/tmp/v; exec sleep 9999'), depends_on: ['web'] },
  }
  return { name, services }
}

function toManifests(namespace: string, host: string, version: string, script: string): object[] {
  const env = [{ name: 'WORD', valueFrom: { configMapKeyRef: { name: 'web', key: 'word' } } }]
  const containers = [{ name: 'web', image: IMAGE, command: ['sh', '-c', script], env }]
  const labels = { app: 'web' }
  const template = { metadata: { labels }, spec: { nodeName: host, terminationGracePeriodSeconds: 1, containers } }
  const metadata = { name: 'web', namespace }
  const spec = { selector: { matchLabels: labels }, strategy: { type: 'Recreate' }, template }
  return [
    { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { word: version } },
    { apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec },
  ]
}

/** Runs the apply until it has changed the Deployment, and then sends it the signals. */
async function interruptApply(file: string, signals: readonly string[]): Promise<void> {
  const timeout = file.includes('-bad.yaml') ? '60s' : '5m'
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
  await fleet.kubectl(`delete rollouts --all -n ${namespace}`)
}

/** Waits for the end of the Rollout. The pod and the other object must then have the version of its phase. */
async function expectVersion(namespace: string, versionByPhase: Readonly<Record<string, string>>): Promise<void> {
  const findEnded = async () => (await fleet.admin.list(Rollout, { namespace })).items.find(isFinished)
  const { phase = '' } = (await until(findEnded, { what: `the Rollout of ${namespace} ends`, ...SLOW })).status ?? {}
  const version = versionByPhase[phase]
  assert.ok(version, `${namespace}: ${phase}`)
  const readPod = (name: string) => async () =>
    (await fleet.shell(`flotilla exec deployment/${namespace}/${name} -- cat /tmp/v`)).output
  await untilMatches(readPod('web'), new RegExp(`^${version} ${version}$`, 'm'), SLOW)
  if (isCompose(namespace)) await untilMatches(readPod('front'), new RegExp(`^${version}$`, 'm'), SLOW)
  else assert.is(await fleet.kubectl(`get configmap web -n ${namespace} -o jsonpath={.data.word}`), version)
}

const expectedOf = (version: string): Record<string, string> =>
  version === 'good' ? { Succeeded: 'good' } : { Reverted: 'old' }

test('a good release is completed, and a bad one reverted, after SIGKILL', async () => {
  await forEachRelease('killed', async (namespace, version) => {
    await deployOld(namespace, 'host1')
    await interruptApply(writeRelease(namespace, 'host1', version), ['KILL'])
    await expectVersion(namespace, expectedOf(version))
  })
  for (const namespace of ['killed-bad', 'killed-bad-compose'])
    assert.match(
      (await fleet.shell(`flotilla status -n ${namespace}`)).output,
      /the changes were reverted[\s\S]*no database/,
    )
})

test('a closed terminal, which can send SIGHUP twice, leaves one version', async () => {
  // The second signal can end the command before it has canceled the Rollout.
  await forEachRelease('hung-up', async (namespace, version) => {
    await deployOld(namespace, 'host2')
    await interruptApply(writeRelease(namespace, 'host2', version), ['HUP', 'HUP'])
    await expectVersion(namespace, { ...expectedOf(version), Reverted: 'old' })
  })
})

test('another server continues when the leader loses power', async () => {
  const { spec } = await fleet.admin.get(Lease, CONTROLLERS_LEASE, { namespace: 'default' })
  const leader = HOSTS.find((host) => spec?.holderIdentity?.startsWith(host))
  assert.ok(leader, String(spec?.holderIdentity))
  const other = HOSTS.find((host) => host !== leader) ?? ''
  await forEachRelease('cut', (namespace) => deployOld(namespace, other))
  await forEachRelease('cut', (namespace, version) => interruptApply(writeRelease(namespace, other, version), ['KILL']))
  await fleet.cut([leader])
  try {
    await forEachRelease('cut', (namespace, version) => expectVersion(namespace, expectedOf(version)))
  } finally {
    await fleet.boot([leader])
    await fleet.waitUntilBack([leader])
  }
})

test.run()
