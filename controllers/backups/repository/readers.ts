/** Restores and restore tests take no lock in the repository, so deletions have to yield to them. */
import { RestoreTest } from '../../../crds/backup/restore-test.ts'
import { isFinished, VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import { createInformer, distinctChanges } from '../../../lib/client/informer.ts'
import type { Source } from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { isTestFinished } from '../../../lib/domain/backups/restore-test-history.ts'
import type { RepositoryDeps } from './context.ts'

export interface Readers extends Runnable {
  /** Fire when a reader appears or finishes. */
  readonly changes: readonly Source[]
  /** Runs `work` if there is no reader, and aborts it when one appears. Resolves in both cases. */
  whileAbsent(signal: AbortSignal, work: (signal: AbortSignal) => Promise<void>): Promise<void>
}

function isRestoring(transfer: Readonly<VolumeTransfer>): boolean {
  return transfer.spec.backupName !== undefined && !isFinished(transfer)
}

export function watchReaders({ client, log }: Pick<RepositoryDeps, 'client' | 'log'>): Readers {
  const transfers = createInformer({ client, kind: VolumeTransfer, log })
  const tests = createInformer({ client, kind: RestoreTest, log })
  const changes = [distinctChanges(transfers, isRestoring), distinctChanges(tests, isTestFinished)]
  const hasReader = (): boolean => transfers.list().some(isRestoring) || !tests.list().every(isTestFinished)
  const whileAbsent: Readers['whileAbsent'] = async (signal, work) => {
    signal.throwIfAborted()
    if (hasReader()) return
    const interruption = new AbortController()
    const abortIfNeeded = (): void => {
      if (signal.aborted || hasReader()) interruption.abort()
    }
    const unsubscribes = changes.map(({ subscribe }) => subscribe(abortIfNeeded))
    signal.addEventListener('abort', abortIfNeeded)
    try {
      await work(interruption.signal)
    } catch (error) {
      if (signal.aborted || !interruption.signal.aborted) throw error
      log.info('interrupted the maintenance of the backup repository for a restore')
    } finally {
      signal.removeEventListener('abort', abortIfNeeded)
      for (const unsubscribe of unsubscribes) unsubscribe()
    }
  }
  return { ...group('repository readers', [transfers, tests]), changes, whileAbsent }
}
