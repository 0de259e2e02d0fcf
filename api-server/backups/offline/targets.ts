/** The stores that a backup can be restored into. */

import { restoreSnapshot } from '../../store/embedded/restore.ts'
import { restoreIntoEtcd } from '../../store/etcd/restore.ts'
import type { RestoreOptions } from '../../store/snapshot/file.ts'
import { type EtcdConnection, type MemberRestoreOptions, restoreManagedEtcd } from './managed-etcd.ts'

export interface Target {
  /** A description for messages. */
  readonly into: string
  readonly store: 'embedded' | 'etcd'
  run(file: string, options: RestoreOptions): Promise<{ readonly revision: bigint; readonly keys: number }>
}

export function embeddedTarget(dataDir: string): Target {
  return { into: dataDir, store: 'embedded', run: (file, options) => restoreSnapshot(file, dataDir, options) }
}

export function etcdTarget(etcd: EtcdConnection): Target {
  return {
    into: `the etcd at ${etcd.endpoints.join(', ')}`,
    store: 'etcd',
    run: (file, options) => restoreIntoEtcd(file, etcd, options),
  }
}

export function managedEtcdTarget(member: MemberRestoreOptions, onNotice: (message: string) => void): Target {
  return {
    into: `the etcd in ${member.dataDir}`,
    store: 'etcd',
    async run(file, { onFiles, ...options }) {
      const restoration = {
        fill: (etcd: EtcdConnection) => restoreIntoEtcd(file, etcd, options),
        commit: async () => onFiles?.(options.verified?.storedFiles ?? []),
      }
      const signal = options.signal ?? new AbortController().signal
      const { result, aside } = await restoreManagedEtcd(member, restoration, signal)
      if (aside) onNotice(`moved the previous etcd data to ${aside}: delete it once the cluster is healthy`)
      return result
    },
  }
}
