// extended, deadline: 120 s
/** The usage history with two API servers on one etcd. */
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { USAGE_DIRECTORY } from '../../../api-server/usage/index.ts'
import { HOUR_MS, hourOf } from '../../../lib/domain/usage/points.ts'
import { UsageStore } from '../../../lib/domain/usage/store.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { log } from '../../support/log.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the usage history on etcd', { needs: ['etcd'] })

test('a new server has the history of a machine that was removed before it joined', async () => {
  await using etcd = await startEtcd()
  const options = { store: 'etcd', etcd: { endpoints: [etcd.url] }, advertise: '127.0.0.1' } as const
  await using first = await startTestServer(options)
  const store = new UsageStore(join(first.dataDir, USAGE_DIRECTORY), log)
  const timeMs = Date.now() - HOUR_MS
  await store.record('removed', timeMs, [{ subject: { kind: 'Machine', name: 'removed' }, cpu: 2 }])
  await store.save()

  const dataDir = tempDir()
  cpSync(join(first.dataDir, 'pki'), join(dataDir, 'pki'), { recursive: true })
  await using second = await startTestServer({ ...options, dataDir })
  const isCopied = async (): Promise<boolean> => {
    const copy = new UsageStore(join(dataDir, USAGE_DIRECTORY), log)
    return (await copy.revisions(hourOf(timeMs))).has('removed')
  }
  await until(isCopied, { what: `the copy on ${second.url}`, timeoutMs: 60_000 })
})

test.run()
