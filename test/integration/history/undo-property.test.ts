/** After random edits, deletions and status writes, an undo to any revision restores that state exactly. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { canonicalJson } from '../../../lib/encoding/json.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { type Random, seeded } from '../../support/inputs/random.ts'
import { collection, cronTab, customKinds } from '../api/custom-kinds.ts'
import { base64, CONFIG_MAPS, DEPLOYMENTS, deployment, historyClient, SECRETS, SERVICES } from './client.ts'

const SEEDS = Number(process.env.HISTORY_SEEDS ?? 2)
const STEPS = 10
const GROUP = 'history.example.com'

const test = suite('undo restores any revision')
let api: TestServer
const admin = historyClient(() => api)

test.before(async () => {
  api = await startTestServer({ store: 'embedded' })
  await customKinds(() => api).define(GROUP)
})
test.after(async () => api[Symbol.asyncDispose]())

const TEXTS = ['', '1', 'true', 'a\nb', 'a\nb\n', '"metadata":{', '}],"name":', 'größe 🚢', '\u0000']
const key = (random: Random) => random.pick(['a', 'b', 'c.d'])
/** In a merge patch, null removes the field. */
const orNull = <T>(random: Random, value: T) => (random.chance(0.3) ? null : value)

interface Subject {
  readonly collection: string
  readonly initial: (name: string) => object
  readonly edit: (random: Random) => object
  readonly status?: object
  readonly scales?: boolean
}

const SUBJECTS: Readonly<Record<string, Subject>> = {
  ConfigMap: {
    collection: CONFIG_MAPS,
    initial: (name) => ({ metadata: { name } }),
    edit: (random) => ({ data: { [key(random)]: orNull(random, random.pick(TEXTS)) } }),
  },
  Secret: {
    collection: SECRETS,
    initial: (name) => ({ metadata: { name } }),
    edit: (random) => ({ data: { [key(random)]: orNull(random, base64(random.pick(TEXTS))) } }),
  },
  Service: {
    collection: SERVICES,
    initial: (name) => ({ metadata: { name }, spec: { ports: [{ port: 80 }] } }),
    edit: (random) => ({
      spec: { type: random.pick(['ClusterIP', 'NodePort']), ports: [{ port: 80 + random.below(3) }] },
    }),
  },
  Deployment: {
    collection: DEPLOYMENTS,
    initial: deployment,
    edit: (random) => {
      const env = TEXTS.filter(() => random.chance(0.3)).map((value, at) => ({ name: `V${at}`, value }))
      const spec = {
        containers: [{ name: 'main', image: `shop:${random.below(3)}`, env }],
        volumes: orNull(random, [{ name: 'scratch', emptyDir: {} }]),
        terminationGracePeriodSeconds: orNull(random, random.pick([0, 5, 600])),
      }
      return { spec: { paused: orNull(random, true), template: { spec } } }
    },
    status: { replicas: 1 },
    scales: true,
  },
  Unit: {
    collection: UNITS,
    initial: (name) => unitBody(`${name}.service`),
    edit: (random) => ({
      spec: {
        content: `[Service]\nExecStart=/bin/sleep ${random.below(3)}\n`,
        desiredState: random.pick(['inactive', 'loaded', 'launched']),
        minReadySeconds: orNull(random, random.below(4) / 2),
      },
    }),
    status: { currentState: 'loaded' },
  },
  'custom kind': {
    collection: collection(GROUP),
    initial: (name) => cronTab(GROUP, name),
    edit: (random) => ({ spec: { image: random.pick(TEXTS), color: orNull(random, random.pick(['red', 'blue'])) } }),
    status: { replicas: 1 },
    scales: true,
  },
}

function stateOf({ metadata: { labels, annotations }, status: _status, ...body }: Json): string {
  return canonicalJson({ labels: labels ?? null, annotations: annotations ?? null, ...body })
}

/** Resolves to the state of each revision that is not a deletion. */
async function editRandomly(subject: Subject, name: string, random: Random) {
  const path = await admin.create(subject.collection, subject.initial(name))
  let revision = 1
  const states = new Map([[revision, stateOf(await admin.get(path))]])
  const recreate = async () => {
    await admin.remove(path)
    revision++
    await (random.chance(0.5) ? admin.undo(path) : admin.create(subject.collection, subject.initial(name)))
  }
  const metadata = () => ({ [random.pick(['labels', 'annotations'])]: { [key(random)]: orNull(random, key(random)) } })
  const edit = () => admin.patch(path, subject.edit(random))
  const steps = [
    ...[edit, edit, edit],
    () => admin.patch(path, { metadata: metadata() }),
    () => subject.status && admin.patch(`${path}/status`, { status: subject.status }),
    () => subject.scales && admin.patch(`${path}/scale`, { spec: { replicas: random.below(4) } }),
    // A new Service has another address, which an update cannot change back.
    ...(subject.collection === SERVICES ? [] : [recreate]),
  ]
  for (let step = 0; step < STEPS; step++) {
    await random.pick(steps)()
    const state = stateOf(await admin.get(path))
    if (state !== states.get(revision)) states.set(++revision, state)
  }
  return { path, states }
}

for (const [kind, subject] of Object.entries(SUBJECTS))
  test(kind, async () => {
    const { history } = api.registry
    // Each undo adds a revision, which must not push out the targets that follow.
    history.limits = { ...history.limits, revisions: 4 * STEPS }
    for (let seed = 1; seed <= SEEDS; seed++) {
      const random = seeded(seed * 1_000 + kind.length)
      const { path, states } = await editRandomly(subject, `seed-${seed}`, random)
      const listed = (await admin.history(path)).revisions.filter(({ action }) => action !== 'Deleted')
      assert.equal(listed.map(({ revision }) => revision).toReversed(), [...states.keys()], `seed ${seed}`)
      while (states.size > 0) {
        const to = random.pick([...states.keys()])
        if (random.chance(0.2)) await admin.remove(path)
        await admin.undo(path, { to })
        assert.is(stateOf(await admin.get(path)), states.get(to), `seed ${seed}, revision ${to}`)
        states.delete(to)
      }
    }
  })

test.run()
