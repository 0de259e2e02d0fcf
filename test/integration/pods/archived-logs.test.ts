// deadline: 90 s
/** The logs of removed containers stay searchable through the API server. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../crds/index.ts'
import { CRON_JOB_NAME } from '../../../crds/keys/workloads.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { LOGS_PATH, type LogRecord } from '../../../lib/domain/logs/api.ts'
import { uidOf } from '../../../node-agent/bound-objects.ts'
import { openPodIdentities } from '../../../node-agent/pods/identities.ts'
import { log } from '../../support/log.ts'
import { type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('archived logs', { needs: ['root', 'docker', 'namespaces'] })
const NAMESPACE = { namespace: 'default' }
let machine: PodMachine

test.before(async () => {
  machine = await startPodMachine()
})
test.after(async () => machine?.[Symbol.asyncDispose]())

async function search(kind: string, name: string): Promise<string[]> {
  const path = `${LOGS_PATH}?${new URLSearchParams({ ...NAMESPACE, kind, name })}`
  const { text } = await machine.server.request('GET', path)
  return text.split('\n').flatMap((line) => (line ? (JSON.parse(line) as LogRecord).message : []))
}

test('the log of a pod that was deleted while its agent was down is found by its owners', async () => {
  const ownerReferences = [{ apiVersion: 'batch/v1', kind: 'Job', name: 'manual', uid: 'job', controller: true }]
  const metadata = { name: 'run', ownerReferences, annotations: { [CRON_JOB_NAME]: 'report' } }
  const spec = { nodeName: 'm1', restartPolicy: 'Never', containers: [shell('printf "%020000d\\nend" 0')] }
  const pod = await machine.admin.create(Pod, { metadata, spec: spec as Pod['spec'] }, NAMESPACE)
  const identityFile = join(machine.dataDir, 'agent/objects/PodIdentity', `${uidOf(pod)}.json`)
  await machine.waitForPod('run', ({ status }) => status?.phase === 'Succeeded' && existsSync(identityFile))
  const lines = ['0'.repeat(20_000), 'end']
  assert.equal(await search('Pod', 'run'), lines)

  await machine.stopAgent()
  await machine.admin.delete(Pod, 'run', { ...NAMESPACE, graceSeconds: 0 })
  machine.startAgent()
  await until(() => !existsSync(identityFile), { what: "the removal of the pod's containers", timeoutMs: 30_000 })
  assert.equal(await search('Job', 'manual'), lines)
  assert.equal(await search('CronJob', 'report'), lines)
})

test('a pod that is older than the namespace of its name gets no identity', async () => {
  const { admin } = machine
  const draft = { metadata: { name: 'web' }, spec: { containers: [shell('true')] } as Pod['spec'] }
  const older = await admin.create(Pod, draft, NAMESPACE)
  const stale = { ...older, metadata: { ...older.metadata, namespace: 'shop' } }
  const namespace = await admin.create(Namespace, { metadata: { name: 'shop' } })
  const current = await admin.create(Pod, draft, { namespace: 'shop' })
  await admin.patch(Namespace, 'shop', { type: 'merge', body: { metadata: { labels: { changed: 'later' } } } })

  const options = { client: admin, dataDir: tempDir(), log }
  const identities = await openPodIdentities(options)
  const stopping = new AbortController()
  identities.track([stale, current], new Set())
  const running = identities.start(stopping.signal)
  await until(() => identities.get(uidOf(current)), { what: 'an identity' }).finally(() => stopping.abort())
  await running
  const reopened = await openPodIdentities(options)
  assert.is(reopened.get(uidOf(current))?.namespaceUid, namespace.metadata.uid)
  assert.is(reopened.get(uidOf(stale)), undefined)
})

test.run()
