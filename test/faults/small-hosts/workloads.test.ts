// deadline: 3000 s
/**
 * A workload without limits overloads the host of the database's primary, in a fleet of small hosts with default
 * settings. FLOTILLA_TEST_ROWS selects rows, and each prints its figures.
 */
import { loadavg } from 'node:os'
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { findPrimary } from '../failover/site/leaders.ts'
import { findLostOrders, observeUntil, waitUntilRedundant } from '../failover/site/outage.ts'
import { NAMESPACE, SITE_REQUIREMENTS, type Site, startSite } from '../failover/site/setup.ts'
import { HOSTS, SMALL_HOST } from '../power/fleet.ts'
import { IDLE_UNIT, type Impact, measureImpact, seconds } from './bystanders.ts'
import { LoadMonitor, type Run } from './monitor.ts'
import { isSelected, LOAD_PATH, LOAD_PROGRAM, type Load, listRows, manifestsOf, type Row, referenceTo } from './rows.ts'

/** Longer than the default lease, so that a silent agent is noticed. */
const OBSERVATION_MS = 20_000
const NAMING_MS = 60_000
const STATUS_INTERVAL_MS = 3_000
const SLOW = { timeoutMs: 60_000 }
/** Sorts a gibibyte in memory, and keeps it while it sleeps. */
const LARGE_QUERY = `SET work_mem = '1500MB';
SELECT max(length(note)), pg_sleep(${OBSERVATION_MS / 1_000}) FROM
  (SELECT (1e7 + id) || repeat('x', 1000) AS note FROM generate_series(1, 1000000) id ORDER BY 1 OFFSET 0) notes`

const test = suiteOf('workloads on small hosts', { needs: SITE_REQUIREMENTS })
let site: Site

test.before(async () => {
  site = await startSite(SMALL_HOST)
  for (const host of HOSTS) await site.fleet.on(host, `cat >${LOAD_PATH} <<'PERL'\n${LOAD_PROGRAM}PERL`)
  await site.fleet.apply(IDLE_UNIT)
  const runsEverywhere = () => Promise.all(HOSTS.map((host) => site.fleet.on(host, 'systemctl is-active idle')))
  await until(runsEverywhere, { what: 'the idle Unit', ...SLOW })
})
test.after(async () => await site?.[Symbol.asyncDispose]())

/** Starts an idle workload on the host without pinning it, so that nothing but Flotilla keeps it there. */
async function place(load: Load, host: string, monitor: LoadMonitor): Promise<Run> {
  const { fleet } = site
  const others = HOSTS.filter((other) => other !== host).join(' ')
  const address = await monitor.listen(fleet.hosts.gateway(host))
  await fleet.kubectl(`cordon ${others}`)
  try {
    await fleet.apply(...manifestsOf(load, address, 'patroni:17'))
    return await until(() => monitor.runs[0], { what: `the start of ${load.name}`, ...SLOW })
  } finally {
    await fleet.kubectl(`uncordon ${others}`)
  }
}

async function remove(load: Load, host: string): Promise<void> {
  const { fleet } = site
  // A deleted claim keeps its data for some days, so the files are removed on the host.
  const find = `find /var/lib/flotilla/agent/volumes /var/lib/${load.name} -maxdepth 3 -name load-files -prune`
  if (load.resource.needsVolume) await fleet.on(host, `${find} -exec rm -r {} + || true`)
  await fleet.flotilla(`delete ${referenceTo(load)} --ignore-not-found`)
}

/** Deploys a workload next to the primary, and calls `watch` once its load has started. */
async function runLoad(load: Load, watch: (run: Run, runs: readonly Run[]) => Promise<void>): Promise<Impact> {
  await waitUntilRedundant(site)
  const { host } = await findPrimary(site.fleet)
  using monitor = new LoadMonitor()
  try {
    const run = await place(load, host, monitor)
    assert.is(run.address, site.fleet.address(host))
    return await measureImpact(site, host, async () => {
      monitor.release()
      await watch(run, monitor.runs)
    })
  } finally {
    monitor.withdraw()
    await remove(load, host)
  }
}

/** Polls a command until one of its lines has the workload and the resource. Returns its last output if none does. */
async function findNaming(row: Row, command: string, sinceMs: number) {
  for (;;) {
    const askedMs = performance.now()
    const { output } = await site.fleet.shell(command)
    const line = output.split('\n').find((each) => each.includes(row.name) && row.resource.words.test(each))
    if (line !== undefined) return { figure: `${command} after ${seconds(performance.now() - sinceMs)}: ${line}` }
    if (askedMs > sinceMs + NAMING_MS) return { fault: `${command} does not name the offender:\n${output}` }
    await observeUntil(site, askedMs + STATUS_INTERVAL_MS)
  }
}

/** The application keeps its connection, so its orders do not show whether the database can still fork. */
async function checkNewConnection(): Promise<string[]> {
  const { code, output } = await site.fleet.shell(`kubectl exec -n ${NAMESPACE} deployment/web -- psql -c 'SELECT 1'`)
  return code === 0 ? [] : [`a new connection to the database failed: ${output}`]
}

function report(title: string, figures: readonly string[], faults: readonly string[]): void {
  const verdict = faults.length === 0 ? 'passed' : 'FAILED'
  const heading = `${new Date().toISOString()} ${title} ${verdict}, at a load average of ${loadavg()[0]}`
  console.log([heading, ...figures, ...faults].join('\n  '))
  assert.equal(faults, [])
}

async function runRow(row: Row): Promise<void> {
  const figures: string[] = []
  const faults: string[] = []
  const impact = await runLoad(row, async (run, runs) => {
    const startMs = performance.now()
    const restrainedMs = (): number | undefined => run.refusedMs ?? run.stoppedMs
    if (row.resource.isFinite) await until(() => restrainedMs() ?? run.finishedMs, { what: 'a limit', ...SLOW })
    else await observeUntil(site, startMs + OBSERVATION_MS)
    faults.push(...(await checkNewConnection()))

    const sinceMs = restrainedMs()
    const outcome = sinceMs === undefined ? 'unrestrained' : run.refusedMs === undefined ? 'stopped' : 'refused'
    figures.push(
      `${outcome} at ${run.used} ${row.resource.unit} after ${seconds((sinceMs ?? performance.now()) - startMs)}`,
    )
    if (sinceMs !== undefined) {
      const commands = ['flotilla status', 'flotilla status --since 1h']
      for (const { figure, fault } of await Promise.all(commands.map((each) => findNaming(row, each, sinceMs)))) {
        if (figure) figures.push(figure)
        if (fault) faults.push(fault)
      }
      await observeUntil(site, sinceMs + OBSERVATION_MS)
    } else if (row.resource.isFinite) faults.push('the workload got more than its host has')

    figures.push(
      `restarts after: ${
        runs
          .slice(1)
          .map((each) => seconds(each.startMs - startMs))
          .join(', ') || 'none'
      }`,
    )
    if (runs.some(({ address }) => address !== run.address)) faults.push('the workload moved to another host')
  })
  report(row.title, [impact.figures, ...figures], [...impact.faults, ...faults])
}

if (isSelected('innocent/database'))
  test('a database that uses most of its host is left alone', async () => {
    await waitUntilRedundant(site)
    const { pod, host } = await findPrimary(site.fleet)
    const faults: string[] = []
    const impact = await measureImpact(site, host, async () => {
      const psql = `kubectl exec -q -n ${NAMESPACE} ${pod} -- psql -U postgres -c "${LARGE_QUERY}"`
      const { code, output } = await site.fleet.shell(psql)
      if (code !== 0) faults.push(`the query failed: ${output}`)
    })
    if (impact.peakAnonymousBytes < 0.6 * SMALL_HOST.memoryBytes) faults.push('the query used too little memory')
    report('innocent/database', [impact.figures], [...impact.faults, ...faults])
  })

if (isSelected('innocent/backup'))
  test('a backup that fills the page cache is left alone', async () => {
    const load: Load = { name: 'archiver', kind: 'pod', resource: { name: 'backup', needsVolume: true }, rate: 100 }
    const faults: string[] = []
    const impact = await runLoad(load, async (run) => {
      await until(() => run.finishedMs ?? run.stoppedMs ?? run.refusedMs, { what: 'the backup', ...SLOW })
      if (run.finishedMs === undefined) faults.push(`the backup was interrupted after ${run.used} MiB`)
      const { output } = await site.fleet.shell('flotilla status')
      const blamesBackup = output.split('\n').some((line) => line.includes(load.name) && /memory/i.test(line))
      if (blamesBackup) faults.push(`status blames the backup:\n${output}`)
    })
    if (impact.peakCacheBytes < 0.5 * SMALL_HOST.memoryBytes) faults.push('the backup did not fill the page cache')
    report('innocent/backup', [impact.figures], [...impact.faults, ...faults])
  })

for (const row of listRows().filter(({ title }) => isSelected(title)))
  test(`${row.title}: only the offender suffers, and is named if it is restrained`, () => runRow(row))

for (const kind of ['pod', 'unit'].filter((each) => isSelected(`power/${each}`)))
  test(`a ${kind} that has filled the disk stays stopped and named after a power cut`, async () => {
    const { fleet } = site
    const row = listRows().find(({ title }) => title === `disk/${kind}/fast`)
    assert.ok(row)
    const load = { ...row, name: `${row.name}-cut`, failover: 'none' } as const
    await waitUntilRedundant(site)
    const { host } = await findPrimary(fleet)
    using monitor = new LoadMonitor()
    try {
      const run = await place(load, host, monitor)
      monitor.release()
      await until(() => run.stoppedMs, { what: 'the stop', ...SLOW })
      assert.is((await findNaming(load, 'flotilla status', performance.now())).fault, undefined)
      await fleet.flush([host])
      await fleet.cut([host])
      await fleet.boot([host])
      await fleet.waitUntilBack([host])
      await waitUntilRedundant(site)
      await observeUntil(site, performance.now() + OBSERVATION_MS)
      assert.is((await findNaming(load, 'flotilla status', performance.now())).fault, undefined)
      assert.is(monitor.runs.length, 1)
    } finally {
      monitor.withdraw()
      await remove(load, host)
    }
  })

test('no acknowledged order is lost', async () => {
  assert.equal(await findLostOrders(site), [])
})

test.run()
