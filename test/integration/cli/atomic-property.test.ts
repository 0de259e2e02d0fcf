// deadline: 240 s
/**
 * Applies random manifests with one failure at a random point. Afterward everything is applied and healthy, or every
 * object is as it was, or the output names the exception.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { editableContent } from '../../../lib/domain/history/content.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { type Random, seeded } from '../../support/inputs/random.ts'
import { until } from '../../support/until.ts'
import {
  commandsFor,
  config,
  core,
  db,
  definition,
  failingJob,
  policy,
  SLEEP,
  service,
  unit,
  version,
  workload,
} from './atomic-manifests.ts'

interface Manifest {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: { readonly name: string }
}

const test = suite('apply --atomic with a failure at a random point')
let fleet: ControlPlane
let pods: SimulatedPods
const { apply, startApply, flotilla } = commandsFor(() => fleet)

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
  pods = simulatePods(fleet.admin)
  await apply(0, '', ...policy('rejected', 'request.dryRun'))
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

/** Each makes objects that belong together, in variant 0 or 1. */
const GROUPS: readonly ((name: string, variant: number) => Manifest[])[] = [
  (name, variant) => [config(name, { [`key${variant}`]: 'a', shared: String(variant) })],
  (name, variant) => [core('Secret', name, { stringData: { password: String(variant) } })],
  (name, variant) => [unit(name, `exec sleep 100${variant}`)],
  (name, variant) => [workload('Deployment', name, {}, { hostname: `h${variant}` }), service(name, name, 80 + variant)],
  (name, variant) => [core('ServiceAccount', name, { automountServiceAccountToken: variant === 1 })],
  (name, variant) => [
    definition(`${name}.org`, version('v1', `field${variant}`)),
    db(`${name}.org/v1`, name, { [`field${variant}`]: 1 }),
  ],
]

/** The manifests that cause each failure. The last three are no manifest's fault. */
const FAILURES: Readonly<Record<string, (name: string) => Manifest[]>> = {
  'invalid object': (name) => [core('ConfigMap', name, { unknown: 1 })],
  'rejected write': () => [config('rejected', {})],
  'failed unit': (name) => [unit(name, 'exit 1')],
  'failed Job': (name) => [failingJob(name, { ttlSecondsAfterFinished: 0 })],
  'broken Service': (name) => [service(name, 'nothing')],
  interruption: () => [],
  'concurrent edit': (name) => [
    config(name, { a: '1' }),
    unit(name, SLEEP, { resources: { requests: { cpu: '99999' } } }),
  ],
  none: () => [],
}
const SEEDS = Number(process.env.ATOMIC_SEEDS ?? Object.keys(FAILURES).length)

const referenceOf = ({ apiVersion, kind, metadata }: Manifest): string =>
  `${kind === 'Db' ? `db.${apiVersion.split('/')[0]}` : kind}/${metadata.name}`

const CLUSTER_SCOPED = ['Unit', 'CustomResourceDefinition']

function objectPath({ apiVersion, kind, metadata }: Manifest): string {
  const api = apiVersion === 'v1' ? '/api/v1' : `/apis/${apiVersion}`
  const scope = CLUSTER_SCOPED.includes(kind) ? '' : '/namespaces/default'
  return `${api}${scope}/${kind.toLowerCase()}s/${metadata.name}`
}

async function stateOf(manifest: Manifest) {
  const { code, body: object, text } = await fleet.request('GET', objectPath(manifest))
  if (code === 404) return undefined
  assert.is(code, 200, text)
  const { uid, annotations } = object.metadata
  return { uid, lastApplied: annotations?.[LAST_APPLIED], ...editableContent(object) }
}

function generate(random: Random, prefix: string, failure: readonly Manifest[]) {
  const groups = Array.from({ length: 3 + random.below(4) }, (_, at) => ({
    make: random.pick(GROUPS),
    name: `${prefix}-${at}`,
  }))
  const existing = groups.filter(() => random.chance(0.7)).flatMap(({ make, name }) => make(name, 0))
  const manifests: Manifest[] = []
  for (const each of [...groups.flatMap(({ make, name }) => make(name, Number(random.chance(0.8)))), ...failure])
    manifests.splice(random.below(manifests.length + 1), 0, each)
  return { existing, manifests }
}

for (let seed = 0; seed < SEEDS; seed++) {
  const [failure, manifestsOf] = Object.entries(FAILURES)[seed % Object.keys(FAILURES).length] ?? ['', () => []]
  test(`seed ${seed}: ${failure}`, async () => {
    const [random, name] = [seeded(seed + 1), `seed${seed}`]
    const { existing, manifests } = generate(random, name, manifestsOf(name))
    const mode = random.pick(['', '--server-side'])
    if (existing.length > 0) await apply(0, `--wait --min-ready 0 ${mode}`, ...existing)
    for (const manifest of existing) assert.ok(await stateOf(manifest), `${objectPath(manifest)} exists`)
    const before = await Promise.all(manifests.map(stateOf))
    const timeout = failure === 'broken Service' ? '1s' : '60s'
    // A unit is reported as running until its exit is seen, and the failure ends the wait at once.
    const minReady = failure === 'failed unit' ? '60s' : '0'
    const command = startApply(`--atomic --min-ready ${minReady} --timeout ${timeout} ${mode}`, manifests)
    if (failure === 'interruption') {
      const count = 1 + random.below(manifests.length)
      await until(() => command.lines().length >= count, { what: `${count} writes` })
      await command.interrupt()
    } else if (failure === 'concurrent edit') {
      await command.waitForOutput(new RegExp(` {2}unit/${name}.service `))
      await apply(0, '', config(name, { a: '2' }))
      await command.interrupt()
    }
    const { code, stderr } = await command.ended
    if (failure !== 'interruption') assert.is(code === 0, failure === 'none', stderr)
    const exceptions = [...stderr.matchAll(/^(\S+) (?:kept|was not reverted):/gm)].map(([, object]) => object)
    assert.equal(exceptions, failure === 'concurrent edit' ? [`configmap/default/${name}`] : [], stderr)
    for (const [at, manifest] of manifests.entries()) {
      const [state, reference] = [await stateOf(manifest), referenceOf(manifest)]
      if (code === 0) await apply(0, mode, manifest)
      if (code === 0) assert.equal(await stateOf(manifest), state, `${reference} is applied`)
      else if (exceptions.length === 0 || reference !== `ConfigMap/${name}`)
        assert.equal(state, before[at], `${reference}\n${stderr}`)
    }
    // The machine's own health depends on the host, whose pod network another test's agent may manage.
    const { problems } = JSON.parse((await flotilla('status -o json')).stdout) as FleetReport
    assert.equal(
      problems.filter(({ object }) => object.kind !== 'Machine'),
      [],
    )
  })
}

test.run()
