// extended, deadline: 120 s
/** The timeline with two API servers on one etcd. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { findTimelineRecorder, listPublishedServers } from '../../../api-server/reconcilers/endpoint-reconciler.ts'
import { toTime } from '../../../api-server/timeline/pages.ts'
import { queryTimeline } from '../../../api-server/timeline/query.ts'
import { Pod, Unit } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { podSpec, serviceUnit } from '../../support/objects/workload-objects.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the timeline on etcd', { needs: ['etcd'] })
const ADMIN = { canRead: () => true, canSeeServers: true }
const namespace = 'default'
const timeoutMs = 60_000
/** Covers two failed probes. */
const OUTAGE_MS = 25_000

async function waitForEntries({ registry }: TestServer, name: string, expected: readonly string[]): Promise<void> {
  const isListed = async (): Promise<boolean> => {
    const { entries } = await queryTimeline(registry, ADMIN, { since: toTime(0), name })
    const lines = entries.map(({ reason, end }) => `${reason} ${end ? 'ended' : 'ongoing'}`)
    assert.equal(lines, expected, JSON.stringify(entries))
    return true
  }
  await until(isListed, { what: `the entries of ${name}`, timeoutMs })
}

test("a server continues its predecessor's record, and records a store outage", async () => {
  await using etcd = await startEtcd()
  const endpoints = [etcd.url]
  const options = { store: 'etcd', etcd: { endpoints }, advertise: '127.0.0.1', recordsProblems: true } as const
  await using first = await startTestServer(options)
  const dataDir = tempDir()
  cpSync(join(first.dataDir, 'pki'), join(dataDir, 'pki'), { recursive: true })
  await using second = await startTestServer({ ...options, dataDir })
  await until(() => listPublishedServers(first.registry).length === 2, { what: 'both servers', timeoutMs })
  const isFirst = findTimelineRecorder(first.registry) === new URL(first.url).host
  const [recorder, successor] = isFirst ? [first, second] : [second, first]

  const { admin } = successor
  await admin.create(Pod, { metadata: { name: 'db' }, spec: podSpec() } as never, { namespace })
  const body = { status: { phase: 'Failed' } }
  await admin.patch(Pod, 'db', { namespace, type: 'merge', subresource: 'status', body })
  await admin.create(Unit, serviceUnit('api.service', 'ExecStart=/bin/true', { desiredState: 'inactive' }) as never)
  await waitForEntries(successor, 'db', ['Failed ongoing'])

  await recorder[Symbol.asyncDispose]()
  await admin.delete(Pod, 'db', { namespace })
  await admin.delete(Unit, 'api.service')
  await waitForEntries(successor, 'db', ['Failed ended'])
  await waitForEntries(successor, 'api.service', ['Created ended', 'Deleted ended'])

  await etcd.freeze()
  const thawAtMs = Date.now() + OUTAGE_MS
  await until(() => Date.now() > thawAtMs, { what: 'the end of the outage', timeoutMs })
  etcd.thaw()
  await waitForEntries(successor, 'db', ['Failed ended', 'StoreUnavailable ended'])
})

test.run()
