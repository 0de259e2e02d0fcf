/** `kubectl wait` for Jobs, with the real API server and machines that start every pod immediately. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FailedRunJson } from '../../../crds/keys/json/workloads.ts'
import { CronJob, Event, Job, Pod } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('jobs')

const fleet = useWorkloadFleet(test)
test.before(() => {
  fleet.simulatedPods.end(({ metadata: { labels = {} } }) =>
    labels.ends === undefined ? undefined : labels.ends === 'badly' ? 'Failed' : 'Succeeded',
  )
})

async function createJob(name: string, ends: string | undefined, spec: Partial<Job['spec']> = {}): Promise<void> {
  const template = {
    metadata: { labels: { ...(ends && { ends }) } },
    spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'work:1' }] },
  }
  await fleet.admin.create(Job, { metadata: { name }, spec: { template, ...spec } as Job['spec'] }, NAMESPACE)
}

function waitForCondition(name: string, type: string): Promise<Job> {
  const check = async () => {
    const job = await fleet.admin.get(Job, name, NAMESPACE)
    return job.status?.conditions?.some((one) => one.type === type && one.status === 'True') ? job : undefined
  }
  return until(check, { what: `${name} is ${type}`, timeoutMs: 20_000 })
}

const podsOf = async (name: string): Promise<Pod[]> => [
  ...(await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: `job-name=${name}` })).items,
]

test('a Job is complete when all its pods have succeeded, each counted once', async () => {
  await createJob('all', 'well', { completions: 12, parallelism: 5 })
  const { status } = await waitForCondition('all', 'Complete')
  assert.is(status?.succeeded, 12)
  assert.ok(status?.completionTime && status.startTime)
  assert.equal(
    status?.conditions?.map(({ type, reason }) => `${type} ${reason}`),
    ['SuccessCriteriaMet CompletionsReached', 'Complete CompletionsReached'],
  )
  const pods = await podsOf('all')
  assert.is(pods.length, 12)
  assert.not(pods.some(({ metadata }) => metadata.finalizers?.length))
})

test('each pod of an indexed Job gets its index', async () => {
  await createJob('indexed', 'well', { completions: 3, parallelism: 3, completionMode: 'Indexed' })
  assert.is((await waitForCondition('indexed', 'Complete')).status?.completedIndexes, '0-2')
  const pods = await podsOf('indexed')
  assert.equal(pods.map(({ spec }) => spec.hostname).toSorted(), ['indexed-0', 'indexed-1', 'indexed-2'])
  const [variable] = pods[0]?.spec.containers[0]?.env ?? []
  assert.is(variable?.name, 'JOB_COMPLETION_INDEX')
})

test('a Job fails when its pods fail, and reports why', async () => {
  await createJob('fails', 'badly', { backoffLimit: 0 })
  const { status } = await waitForCondition('fails', 'Failed')
  assert.is(status?.failed, 1)
  assert.is(status?.conditions?.at(-1)?.reason, 'BackoffLimitExceeded')
})

test('a suspended Job has no pods and can be resumed', async () => {
  await createJob('rests', undefined, { suspend: true })
  await waitForCondition('rests', 'Suspended')
  assert.is((await podsOf('rests')).length, 0)
  await fleet.admin.patch(Job, 'rests', { ...NAMESPACE, type: 'merge', body: { spec: { suspend: false } } })
  await until(async () => (await podsOf('rests')).length === 1, { what: 'its pod' })
})

test('a deleted or expired Job leaves no pods behind', async () => {
  await fleet.admin.delete(Job, 'rests', NAMESPACE)
  await until(async () => (await podsOf('rests')).length === 0, { what: 'no pods of it' })
  await createJob('short', 'well', { ttlSecondsAfterFinished: 0 })
  const isGone = async () => (await fleet.admin.get(Job, 'short', NAMESPACE).catch((error) => error)) as unknown
  await until(async () => isApiError(await isGone(), 404), { what: 'the Job is gone' })
  await until(async () => (await podsOf('short')).length === 0, { what: 'and its pods' })
})

test('a CronJob creates Jobs on schedule, and kubectl creates one manually', async () => {
  const template = {
    metadata: { labels: { ends: 'well' } },
    spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'work:1' }] },
  }
  const spec = { schedule: '@every 1s', jobTemplate: { spec: { template } } } as CronJob['spec']
  const created = await fleet.admin.create(CronJob, { metadata: { name: 'often' }, spec }, NAMESPACE)
  const succeeded = async () => {
    const { status } = await fleet.admin.get(CronJob, 'often', NAMESPACE)
    return status?.lastSuccessfulTime === undefined ? undefined : status
  }
  const status = await until(succeeded, { what: 'a Job of it has ended well', timeoutMs: 20_000 })
  assert.ok(Date.parse(status.lastScheduleTime ?? '') > Date.parse(created.metadata.creationTimestamp ?? ''))
  const jobs = async () =>
    (await fleet.admin.list(Job, NAMESPACE)).items.filter(({ metadata }) =>
      metadata.ownerReferences?.some(({ uid }) => uid === created.metadata.uid),
    )
  assert.match((await jobs())[0]?.metadata.name ?? '', /^often-\d{8}$/)
  await fleet.admin.patch(CronJob, 'often', { ...NAMESPACE, type: 'merge', body: { spec: { suspend: true } } })
  const kubectl = (await kubectls()).at(-1)
  // 1.20 supports only the older API version, and newer kubectls only the newer one.
  const kind = kubectl?.version === '1.20' ? 'cronjobs.v1beta1.batch' : 'cronjob'
  const args = ['create', 'job', 'by-hand', `--from=${kind}/often`]
  const byHand = await kubectl?.run(args, { kubeconfig: fleet.kubeconfig })
  assert.is(byHand?.code, 0, byHand?.stderr)
  await waitForCondition('by-hand', 'Complete')
  const reasons = async () => {
    const { items } = await fleet.admin.list(Event, NAMESPACE)
    return items.filter(({ involvedObject }) => involvedObject.name === 'often').map(({ reason }) => reason)
  }
  await until(async () => (await reasons()).includes('SawCompletedJob'), { what: 'it tells of the end' })
  assert.ok((await reasons()).includes('SuccessfulCreate'))
  await fleet.admin.delete(CronJob, 'often', NAMESPACE)
  await until(async () => (await jobs()).length === 0, { what: 'its Jobs are gone with it' })
})

test('a CronJob remembers a failed run whose Job is deleted at once', async () => {
  const template = {
    metadata: { labels: { ends: 'badly' } },
    spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'work:1' }] },
  }
  const jobTemplate = { spec: { template, backoffLimit: 0 } }
  const spec = { schedule: '@every 1s', failedJobsHistoryLimit: 0, jobTemplate } as CronJob['spec']
  await fleet.admin.create(CronJob, { metadata: { name: 'failing' }, spec }, NAMESPACE)
  const recorded = async () => FailedRunJson.read(await fleet.admin.get(CronJob, 'failing', NAMESPACE))
  const { job, reason } = await until(recorded, { what: 'the record of the failure', timeoutMs: 20_000 })
  assert.is(reason, 'BackoffLimitExceeded')
  await fleet.admin.patch(CronJob, 'failing', { ...NAMESPACE, type: 'merge', body: { spec: { suspend: true } } })
  const isPruned = async () =>
    (await fleet.admin.list(Job, NAMESPACE)).items.every(({ metadata }) => metadata.name !== job)
  await until(isPruned, { what: 'the failed Job to be deleted' })
  assert.is((await recorded())?.reason, reason)
})

test.run()
