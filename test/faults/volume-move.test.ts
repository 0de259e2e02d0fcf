// deadline: 450 s
/**
 * PostgreSQL is moved under continuous writes, while each component is killed once. The simulation's `sweep/move` kills
 * each of them after every write.
 */
import * as assert from 'uvu/assert'
import { Machine, PersistentVolume, type Pod, VolumeTransfer } from '../../crds/index.ts'
import { isFinished } from '../../crds/machine/volume-transfer.ts'
import type { WatchEvent } from '../../lib/client/watch.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { buildClaimPod, claimWorkloads } from '../support/lab/claim-workloads.ts'
import { type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { findControllersPid } from '../support/processes/kills.ts'
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('moving PostgreSQL', { needs: ['lab', 'nftables', 'docker', 'rsync', 'postgresql'] })
const IN_DEFAULT = { namespace: 'default' }
const SLOW = { timeoutMs: 120_000 }
const MACHINES = ['m1', 'm2']
/** On each machine, outside the volume: the socket, and the IDs of the rows that were acknowledged there. */
const SHARED = '/var/lib/postgres-test'
const ENVIRONMENT = `export PATH=$(echo /usr/lib/postgresql/*/bin):/usr/bin PGHOST=${SHARED} PGUSER=test PGDATABASE=postgres`
/** Every instance has its own writer, so two instances at once would lose rows. */
const SCRIPT = `${ENVIRONMENT} PGDATA=/db/data
[ -e $PGDATA/PG_VERSION ] || initdb --no-sync --data-checksums --auth=trust --username=test
rm -f $PGDATA/postmaster.pid ${SHARED}/.s.*
postgres -k ${SHARED} -c listen_addresses= & server=$!
trap 'kill -INT $server; wait $server; exit' TERM
until psql -c 'create table if not exists rows (id uuid primary key default gen_random_uuid())'; do sleep 0.2; done
printf '%s\\n' 'insert into rows default values returning id \\watch 0.02' | psql -qAt >>${SHARED}/acknowledged &
wait $server`

let product: Product
let faults: LabFaults
let workloads: ReturnType<typeof claimWorkloads>

function buildPostgresPod(): Pod['spec'] {
  const { volumes = [], containers, ...spec } = buildClaimPod(SCRIPT, ['db'])
  const paths = Object.entries({ bin: '/bin', passwd: '/etc/passwd', shared: SHARED })
  const mounts = paths.map(([name, mountPath]) => ({ name, mountPath }))
  return {
    ...spec,
    securityContext: { runAsUser: 65_534 },
    volumes: [...volumes, ...paths.map(([name, path]) => ({ name, hostPath: { path } }))],
    containers: containers.map((one) => ({ ...one, volumeMounts: [...(one.volumeMounts ?? []), ...mounts] })),
  } as Pod['spec']
}

test.before(async () => {
  product = await startProduct(['up', '--machines', '2', '--controllers', 'separate'])
  faults = labFaults(product)
  workloads = claimWorkloads(product.admin)
  for (const machine of MACHINES)
    await faults.inside(machine, `mkdir -m 777 ${SHARED}; install -m 666 /dev/null ${SHARED}/acknowledged`)
  await workloads.createClaim('db')
  await workloads.createSet('db', buildPostgresPod())
  await workloads.readyPod('db-0')
  await assertNoRowLost()
})
test.after(async () => {
  await faults?.restore()
  await product?.stop()
})

/** Waits until the database accepts writes, and returns the number of acknowledged rows. */
async function assertNoRowLost(): Promise<number> {
  const areReady = async () => (await product.admin.list(Machine)).items.every(isMachineReady)
  await until(areReady, { what: 'both machines are ready', ...SLOW })
  const { machine } = await workloads.locate('db')
  const read = (name: string) =>
    until(() => faults.inside(name, `echo; cat ${SHARED}/acknowledged; echo .`), { what: name, ...SLOW })
  const before = await read(machine)
  await until(async () => (await read(machine)) !== before, { what: `new rows on ${machine}`, ...SLOW })
  const acknowledged = (await Promise.all(MACHINES.map(read))).join('\n').match(/^[0-9a-f-]{36}$/gm) ?? []
  const stored = new Set((await faults.inside(machine, `${ENVIRONMENT}; psql -qAtc 'select id from rows'`)).split('\n'))
  assert.ok(acknowledged.length > 0)
  assert.equal(
    acknowledged.filter((id) => !stored.has(id)),
    [],
  )
  return acknowledged.length
}

async function endpoints() {
  const { machine: source } = await workloads.locate('db')
  return { source, target: source === 'm1' ? 'm2' : 'm1' }
}

type Fault = (machines: { source: string; target: string }, controllers: number) => unknown

/** Suspends the controllers when the phase begins. Returns false if the move had already passed it by then. */
async function moveWithFault(phase: string, fault: Fault): Promise<boolean> {
  const { admin } = product
  const machines = await endpoints()
  const controllers = await until(() => findControllersPid(product), { what: 'controllers', ...SLOW })
  const draft = { metadata: { generateName: 'move-' }, spec: { claimName: 'db', machineName: machines.target } }
  const { name, resourceVersion = '' } = (await admin.create(VolumeTransfer, draft, IN_DEFAULT)).metadata
  const seen = new AbortController()
  const onEvent = (event: WatchEvent) => {
    const object = event.object as VolumeTransfer
    if (seen.signal.aborted || object.metadata.name !== name) return
    if (object.status?.phase !== phase && !isFinished(object)) return
    process.kill(controllers, 'SIGSTOP')
    seen.abort()
  }
  await admin.watch(VolumeTransfer, { resourceVersion, onEvent, signal: seen.signal }).catch(() => undefined)
  const read = () => admin.get(VolumeTransfer, name, IN_DEFAULT)
  const isInPhase = (await read()).status?.phase === phase
  if (isInPhase) await fault(machines, controllers)
  try {
    process.kill(controllers, 'SIGCONT')
  } catch {
    // The fault has killed them.
  }
  await until(async () => isFinished(await read()), { what: `${name} finishes`, ...SLOW })
  const { status } = await read()
  const rows = await assertNoRowLost()
  console.log(`${isInPhase ? phase : 'no fault'}: ${status?.phase}: ${status?.message}; ${rows} rows`)
  const { machine, volumeName } = await workloads.locate('db')
  assert.is(machine, status?.phase === 'Succeeded' ? machines.target : machines.source)
  if (status?.phase === 'Succeeded') {
    const discarded = await flotilla(['volume', 'discard', 'pvc/db'], { ...product, ...SLOW })
    assert.is(discarded.code, 0, discarded.stderr)
  }
  const isOnlyVolume = async () =>
    (await admin.list(PersistentVolume)).items.every((one) => one.metadata.name === volumeName)
  await until(isOnlyVolume, { what: 'the source is deleted', ...SLOW })
  return isInPhase
}

/** The phase is one in which the victim has real work in progress. */
const FAULTS: readonly { readonly victim: string; readonly phase: string; readonly fault: Fault }[] = [
  { victim: 'the controllers', phase: 'Switching', fault: (_, controllers) => process.kill(controllers, 'SIGKILL') },
  { victim: "the source's agent", phase: 'Stopping', fault: ({ source }) => faults.killAgent(source) },
  { victim: "the target's agent", phase: 'Finishing', fault: ({ target }) => faults.killAgent(target) },
  { victim: 'the source machine', phase: 'Copying', fault: ({ source }) => faults.killMachine(source) },
  { victim: 'the target machine', phase: 'Finishing', fault: ({ target }) => faults.killMachine(target) },
]

for (const { victim, phase, fault } of FAULTS)
  test(`no acknowledged row is lost when ${victim} is killed during ${phase}`, async () => {
    console.log(victim)
    for (let attempt = 1; !(await moveWithFault(phase, fault)); attempt++)
      assert.ok(attempt < 5, `the test never caught the move during ${phase}`)
  })

test('the command moves the database, and its pages and indexes are intact', async () => {
  const { target } = await endpoints()
  const moved = await flotilla(['volume', 'move', 'pvc/db', '--to', target], { ...product, ...SLOW })
  assert.is(moved.code, 0, moved.stderr)
  await assertNoRowLost()
  await faults.inside(target, `${ENVIRONMENT}; pg_amcheck --install-missing --heapallindexed`, SLOW)
})

test.run()
