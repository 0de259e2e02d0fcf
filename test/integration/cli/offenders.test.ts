/** What the commands show of a machine's reports, and whether their advice works. test/lab has real offenders. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CronJob, Deployment, Machine, Pod, StatefulSet, Unit } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL, SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { Offender } from '../../../crds/machine/offenders.ts'
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import type { TimelineReport } from '../../../lib/domain/timeline/api.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { splitArguments } from '../../support/clients/production.ts'
import {
  deployment,
  jobSpec,
  manifest,
  podSpec,
  serviceUnit,
  workload,
} from '../../support/objects/workload-objects.ts'
import { until } from '../../support/until.ts'

const test = suite('reports of offenders')
const SLEEP = 'ExecStart=/bin/sleep infinity'
let server: TestServer

test.before(async () => {
  server = await startTestServer({ recordsChanges: true })
  await create(Machine, { metadata: { name: 'm1' }, spec: {} })
})
test.after(() => server[Symbol.asyncDispose]())

const scopeOf = ({ scope }: Kind) => (scope === 'Namespaced' ? { namespace: 'default' } : {})
const run = (line: string) => runCommand(splitArguments(line), server)

async function create(kind: Kind, object: object, metadata: object = {}): Promise<ApiObject> {
  const body = { ...object, metadata: { ...(object as ApiObject).metadata, ...metadata } }
  return (await server.admin.create(kind, body as never, scopeOf(kind))) as ApiObject
}

async function setStatus(kind: Kind, name: string, status: object): Promise<void> {
  await server.admin.patch(kind, name, { type: 'merge', subresource: 'status', body: { status }, ...scopeOf(kind) })
}

function report({ kind, metadata }: ApiObject, details: Partial<Offender> = {}): Promise<void> {
  const name = `${metadata.namespace ?? ''}/${kind}/${metadata.name}`
  const offender = { workload: name, resource: 'memory', used: '1Gi', action: 'Killed', time: new Date().toISOString() }
  return setStatus(Machine, 'm1', { offenders: [{ ...offender, ...details }] })
}

async function readAdvice(object: ApiObject, details: Partial<Offender> = {}): Promise<string> {
  await report(object, details)
  const { problems }: FleetReport = JSON.parse((await run('flotilla status -o json')).stdout)
  return problems.find(({ cause }) => cause.reason.endsWith('Exhausted'))?.cause.message ?? ''
}

/** Runs the advised command, and resolves with the spec of the object that it should change. */
async function followAdvice(advice: string, kind: Kind, name: string): Promise<string> {
  const { code, stdout, stderr } = await run(/run: (flotilla .*)$/.exec(advice)?.[1] ?? advice)
  assert.is(code, 0, `${advice}\n${stderr}`)
  assert.match(stdout, 'configured')
  return JSON.stringify(((await server.admin.get(kind, name, scopeOf(kind))) as ApiObject).spec)
}

test('the advised command limits the container, and respects its request', async () => {
  const app = { container: 'app' }
  const web = await create(Deployment, deployment('web'), { labels: { [SERVICE_LABEL]: 'web' } })
  assert.match(await followAdvice(await readAdvice(web, app), Deployment, 'web'), '"limits":{"memory":"512Mi"}')
  const disk = await readAdvice(web, { resource: 'disk' })
  assert.match(
    await followAdvice(disk, Deployment, 'web'),
    /"ephemeral-storage":"1Gi".*"memory":"512Mi"|"memory":"512Mi","ephemeral-storage":"1Gi"/,
  )

  const pod = podSpec('true', { resources: { requests: { memory: '700Mi' } } })
  const db = await create(StatefulSet, workload('StatefulSet', 'db', pod))
  assert.match(await followAdvice(await readAdvice(db, app), StatefulSet, 'db'), '"limits":{"memory":"700Mi"}')

  const initContainers = [{ name: 'proxy', image: 'proxy:1', restartPolicy: 'Always' }]
  const api = await create(Deployment, deployment('api', podSpec('true', {}, { initContainers })))
  await followAdvice(await readAdvice(api, { container: 'proxy' }), Deployment, 'api')
  const { spec } = (await server.admin.get(Deployment, 'api', { namespace: 'default' })).spec.template as Pod
  assert.equal(
    [spec.initContainers?.[0]?.resources?.limits, spec.containers[0]?.resources?.limits],
    [{ memory: '512Mi' }, undefined],
  )

  const schedule = { schedule: '@daily', jobTemplate: { spec: jobSpec(podSpec()) } }
  const nightly = await create(CronJob, manifest('batch/v1', 'CronJob', 'nightly', { spec: schedule }))
  assert.match(await followAdvice(await readAdvice(nightly, app), CronJob, 'nightly'), '"limits":{"memory":"512Mi"}')
})

test("the advised command limits a Unit, or an instance's set", async () => {
  for (const name of ['plain.service', 'legacy@1.service', 'a\\x2db.service']) {
    const unit = await create(Unit, serviceUnit(name, SLEEP))
    assert.match(await followAdvice(await readAdvice(unit), Unit, name), '"memory":"512Mi"')
    const throttled = await readAdvice(unit, { resource: 'tasks', used: '300', action: 'Throttled' })
    assert.match(await followAdvice(throttled, Unit, name), /"memory":"512Mi","tasks":"?600/)
  }
  const set = await create(Unit, serviceUnit('set@.service', SLEEP, { replicas: 1 }))
  const ownerReferences = [ownerReference(set)]
  const instance = await create(Unit, serviceUnit('set@1.service', SLEEP), { ownerReferences })
  const advice = await readAdvice(instance, { resource: 'tasks', used: '1900' })
  assert.match(await followAdvice(advice, Unit, 'set@.service'), /"tasks":"?500/)
})

test('where the command would fail or be undone, the advice names the file to change', async () => {
  const labels = { [MANAGED_BY_LABEL]: MANAGED_BY, [SERVICE_LABEL]: 'my_shop' }
  const service = await create(Deployment, deployment('my-shop'), { labels })
  assert.match(await readAdvice(service), 'give the service my_shop "mem_limit: 512m" in its Compose file')
  const pod = await create(Pod, manifest('v1', 'Pod', 'bare', { spec: podSpec() }))
  assert.match(await readAdvice(pod), 'in its manifest, and then delete and apply it')
})

test('a limit that does not reach the container of "docker run" gets a warning', async () => {
  const all = ['--cpus 0.5', '--memory 256m', '--pids-limit 50']
  const cases: readonly (readonly [command: string, missing: readonly string[]])[] = [
    ['/usr/bin/docker run --rm --name leak busybox sleep 1000', all],
    ['/usr/bin/docker run --rm memcached -m 64', all],
    [`/bin/sh -c 'exec docker container run -it --memory=1g busybox'`, ['--cpus 0.5', '--pids-limit 50']],
    ['/usr/bin/docker run --rm -e "A=b c" \\\n -m 1g --cpus 1 --pids-limit=9 busybox', []],
    ['/usr/bin/docker logs -f run', []],
  ]
  for (const [index, [command, missing]] of cases.entries()) {
    const name = `docker-${index}.service`
    await create(Unit, serviceUnit(name, `ExecStart=${command}`))
    const { code, stderr } = await run(`flotilla set limits ${name} --memory 256Mi --cpu 500m --tasks 50`)
    assert.is(code, 0, stderr)
    if (missing.length === 0) assert.is(stderr, '', command)
    else assert.match(stderr, `use "docker run ${missing.join(' ')}"`, `${command}: ${stderr}`)
    assert.is((await run(`flotilla set failover ${name} none`)).stderr.includes('docker run'), false)
  }
})

test('bad limits are rejected with their cause', async () => {
  await create(Deployment, deployment('strict', podSpec('true', { resources: { requests: { memory: '1Gi' } } })))
  await create(Unit, serviceUnit('strict.service', SLEEP))
  const errors = {
    'deployment/strict': 'at least one setting',
    'deployment/strict --memory 512': 'at least 1Mi',
    'deployment/strict --memory 512Mi': 'less than or equal',
    'deployment/strict --tasks 5': 'is not a unit',
    'strict.service --tasks many': 'tasks',
    'strict.service --ephemeral-storage 1Gi': 'only pods',
  }
  for (const [line, expected] of Object.entries(errors)) {
    const { code, stderr } = await run(`flotilla set limits ${line}`)
    assert.is(code, 1, line)
    assert.match(stderr, expected, stderr)
  }
})

test('the timeline distinguishes a kill by the machine from a crash, even if the report arrives after the exit', async () => {
  const cases: readonly (readonly [name: string, offense: Partial<Offender>, summary: string])[] = [
    ['leak', { container: 'app' }, "was killed for using up a machine's memory"],
    ['forks', { resource: 'tasks', used: '1900' }, "was killed for using up a machine's tasks"],
    ['writer', { resource: 'inodes', used: '9000', action: 'Stopped' }, 'was stopped for filling a disk'],
    ['cache', { container: 'other', volume: 'cache' }, "was killed for using up a machine's memory"],
    ['neighbor', { container: 'other' }, 'crashed'],
    ['later', { time: new Date(Date.now() - 60_000).toISOString() }, 'crashed'],
  ]
  for (const [name, offense, summary] of cases) {
    const pod = await create(Pod, manifest('v1', 'Pod', name, { spec: podSpec('true', {}, { nodeName: 'm1' }) }))
    const lastState = { terminated: { exitCode: 137, reason: 'Error', finishedAt: formatTime(new Date()) } }
    const container = { name: 'app', image: 'app:1', imageID: '', ready: false, restartCount: 0, lastState }
    await setStatus(Pod, name, { phase: 'Running', containerStatuses: [container] })
    await report(pod, offense)
    const readSummaries = async (): Promise<string[]> => {
      const { entries }: TimelineReport = JSON.parse(
        (await run(`flotilla status pod/${name} --since 1h -o json`)).stdout,
      )
      return entries.map((entry) => entry.summary)
    }
    await until(async () => (await readSummaries()).includes(summary), { what: `${name} ${summary}` })
    assert.is((await readSummaries()).includes('crashed'), summary === 'crashed')
  }
})

test.run()
