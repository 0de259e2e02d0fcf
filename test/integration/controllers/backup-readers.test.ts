/** Deletions in the backup repository yield to restores and restore tests. */
import { pino } from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { watchReaders } from '../../../controllers/backups/repository/readers.ts'
import { RestoreTest, VolumeTransfer } from '../../../crds/index.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { until } from '../../support/until.ts'

const test = suite('readers of the backup repository')
const metadata = { name: 'reader', namespace: 'default' }
const READERS = [
  { kind: VolumeTransfer, spec: { claimName: 'data', backupName: 'backup' } },
  { kind: RestoreTest, spec: { source: { kind: 'PersistentVolumeClaim', name: 'data' } } },
]

for (const { kind, spec } of READERS)
  test(`a ${kind.kind} interrupts a deletion, and prevents the next until it has finished`, async () => {
    await using server = await startTestServer()
    const client = server.admin
    const stopping = new AbortController()
    const readers = watchReaders({ client, log: pino({ level: 'silent' }) })
    const running = readers.start(stopping.signal)
    const canDelete = async () => {
      let hasRun = false
      await readers.whileAbsent(stopping.signal, async () => {
        hasRun = true
      })
      return hasRun
    }
    try {
      await readers.ready
      await readers.whileAbsent(stopping.signal, async (signal) => {
        await client.create(kind, { metadata, spec } as never)
        await until(() => signal.aborted, { what: 'the interruption' })
        signal.throwIfAborted()
      })
      assert.not.ok(await canDelete())
      const body = { status: { phase: 'Failed' } }
      await client.patch(kind, metadata.name, { namespace: 'default', type: 'merge', subresource: 'status', body })
      await until(canDelete, { what: 'the next deletion' })
    } finally {
      stopping.abort()
      await running
    }
  })

test.run()
