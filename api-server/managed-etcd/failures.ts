/** The errors of a member that cannot run on its data, each with its recovery procedure. */

import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { formatRejoinCommand } from '../../lib/os/server-service.ts'
import { checkVersionStep, minorOf } from './binary.ts'
import type { DatabaseSummary } from './database.ts'
import type { EtcdDataDir, MemberFile } from './member.ts'
import { DIFFERS_FROM_EARLIER } from './self-comparison.ts'
import type { PermanentFailure } from './supervisor.ts'

/** Restarting cannot help, so systemd should not try. */
export class MemberRemovedError extends Error {}

/** In etcd's directory, so that it applies only to that data. Contains the cause. */
const markerOf = ({ path }: EtcdDataDir, kind: PermanentFailure['kind']): string => join(path, kind)

const rejoinSteps = ({ path }: EtcdDataDir): string =>
  `rejoin it with ${formatRejoinCommand()} (without SSH: stop it, move ${path} away, and join again with the command from "flotilla token create --server")`

function recoverySteps({ clientUrl, endpoints }: MemberFile, data: EtcdDataDir): string {
  const restore = `restore a backup with "flotilla restore FILE --data-dir ${dirname(data.path)} --store etcd --cluster-init --force"`
  if (endpoints.every((url) => url === clientUrl)) return `Stop this server and ${restore}`
  return `If the other servers have a quorum, ${rejoinSteps(data)}. If no server has intact data, ${restore}`
}

function errorOf({ kind, message }: PermanentFailure, member: MemberFile, data: EtcdDataDir): Error {
  if (kind === 'removed')
    return new MemberRemovedError(
      `this server (${member.name}) was removed from the etcd cluster and no longer serves. To use it again, ${rejoinSteps(data)}`,
    )
  const override =
    message === DIFFERS_FROM_EARLIER
      ? `. If there is no backup, delete ${markerOf(data, kind)} to continue with the wrong data`
      : ''
  if (kind === 'damaged' && member.phase === 'member')
    return new Error(`the etcd data in ${data.path} is damaged (${message}). ${recoverySteps(member, data)}${override}`)
  return new Error(kind === 'damaged' ? `etcd crashes after starting: ${message}` : message)
}

/** Records a removal, which a later start could only learn from the other members. */
export async function explainFailure(failure: PermanentFailure, member: MemberFile, data: EtcdDataDir): Promise<Error> {
  return failure.kind === 'removed' ? recordFailure(failure, member, data) : errorOf(failure, member, data)
}

/** Makes later starts on the same data fail with the returned error. */
export async function recordFailure(failure: PermanentFailure, member: MemberFile, data: EtcdDataDir): Promise<Error> {
  // A failed write must not hide the cause. On a full disk it leaves an empty marker, which is enough.
  await writeFile(markerOf(data, failure.kind), `${failure.message}\n`, { flush: true }).catch(() => undefined)
  await syncDirectory(data.path).catch(() => undefined)
  return errorOf(failure, member, data)
}

export async function rejectRecordedFailure(member: MemberFile, data: EtcdDataDir): Promise<void> {
  for (const kind of ['removed', 'damaged'] as const) {
    const message = await readFile(markerOf(data, kind), 'utf8').catch(() => undefined)
    if (message !== undefined) throw errorOf({ kind, message: message.trim() }, member, data)
  }
}

export function missingDataError(member: MemberFile, data: EtcdDataDir): Error {
  const message = `the etcd data in ${data.path} is gone or damaged (it has no write-ahead log)`
  return new Error(`${message}. ${recoverySteps(member, data)}`)
}

/**
 * Throws if the binary must not open the member's data. The cluster's version decides, so a member may return to the
 * previous release until the last one is upgraded.
 */
export function rejectVersionStep(
  { binary, version, data }: { readonly binary: string; readonly version: string; readonly data: EtcdDataDir },
  { etcdVersion }: MemberFile,
  { clusterVersion = etcdVersion }: DatabaseSummary,
): void {
  if (clusterVersion === undefined) return
  const current = etcdVersion && minorOf(etcdVersion) === minorOf(clusterVersion) ? etcdVersion : clusterVersion
  const problem = checkVersionStep(current, version)
  if (problem !== undefined)
    throw new Error(
      `${binary} is etcd ${version}, but the data in ${data.path} belongs to a cluster on etcd ${current}: ${problem}. Select the binary with --etcd-binary. A backup can be restored with any version`,
    )
}
