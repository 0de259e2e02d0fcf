/** Temporary members for the backup and the restore of a stopped server. Neither needs a quorum. */
import { constants, existsSync } from 'node:fs'
import { cp, mkdir, readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { syncDirectory } from '../../lib/os/durable-file.ts'
import { openPki } from '../pki/files.ts'
import { chooseAddresses, hostOf } from './addresses.ts'
import { ensureEtcdCertificates } from './certificates.ts'
import { DIFFERS_FROM_MAJORITY } from './consistency.ts'
import { readDatabaseSummary } from './database.ts'
import { missingDataError, rejectVersionStep } from './failures.ts'
import { type ManagedEtcd, startManagedEtcd, TIMEOUTS } from './index.ts'
import { type MemberFile, newMemberName, openEtcdDataDir, readMemberFile, writeMemberFile } from './member.ts'
import { waitForLeader } from './readiness.ts'
import { DIFFERS_FROM_EARLIER, SelfComparison } from './self-comparison.ts'
import { initialBootstrap, type ManagedEtcdOptions, notAMemberMessage, prepareMemberContext } from './start.ts'
import { etcdArguments, killOrphanedEtcd, superviseEtcd } from './supervisor.ts'

/**
 * Serves a copy of a stopped member's data as a single-member cluster, for reading. Leaves the member untouched. A
 * member that was lagging or that crashed can lack the latest writes.
 */
export async function startMemberCopy(
  options: Pick<ManagedEtcdOptions, 'dataDir' | 'binary' | 'startTimeoutMs' | 'log'>,
  signal: AbortSignal,
  copyPath?: string,
): Promise<Pick<ManagedEtcd, 'etcd' | 'stop'>> {
  const listen = { client: '127.0.0.1:0', peer: '127.0.0.1:0' }
  const context = await prepareMemberContext({ ...options, listen })
  const { data, binary } = context
  const { dataDir, log } = context.options
  const stored = await readMemberFile(dataDir)
  if (stored?.phase !== 'member') throw new Error(notAMemberMessage(stored))
  if (!(await data.hasData())) throw missingDataError(stored, data)
  await rejectWrongData(data.path)
  rejectVersionStep(context, stored, await readDatabaseSummary(data))
  const copy = copyPath ?? `${data.path}.copy`
  const pidFile = copyPath === undefined ? join(dataDir, 'etcd-copy.pid') : `${copyPath}.pid`
  await killOrphanedEtcd(pidFile, copy, log)
  const remove = () => rm(copy, { recursive: true, force: true })
  await remove()
  try {
    await cp(data.path, copy, { recursive: true, mode: constants.COPYFILE_FICLONE })
    const member: MemberFile = { ...stored, ...(await chooseAddresses(listen)) }
    const { client: tls, files } = await ensureEtcdCertificates(await openPki(dataDir), dataDir, member)
    const command = { member, dataDirectory: copy, files, bootstrap: initialBootstrap(member), isForced: true }
    const child = await superviseEtcd({ binary, arguments: etcdArguments(command), pidFile, log })
    await waitForLeader({ ...context.options, child, member, data, tls }, signal)
    const selfComparison = new SelfComparison(data.path, member.clientUrl, tls)
    await selfComparison.load()
    if (selfComparison.hasBaseline && (await selfComparison.hasChanged(signal))) {
      await child.stop()
      throw changedDataError(data.path, selfComparison.path)
    }
    const etcd = { endpoints: [member.clientUrl], tls, isDedicated: true, timeouts: TIMEOUTS }
    return { etcd, stop: () => child.stop().finally(remove) }
  } catch (error) {
    await remove()
    throw error
  }
}

function changedDataError(directory: string, evidence: string): Error {
  return new Error(
    `the etcd data in ${directory} is damaged (${DIFFERS_FROM_EARLIER}): restore an earlier backup. If there is none, delete ${evidence} and try again`,
  )
}

/** Other damage, such as a truncated log, leaves a database that is worth saving. */
async function rejectWrongData(directory: string): Promise<void> {
  const marker = join(directory, 'damaged')
  const cause = await readFile(marker, 'utf8').catch(() => '')
  if (cause.includes(DIFFERS_FROM_EARLIER)) throw changedDataError(directory, marker)
  if (cause.includes(DIFFERS_FROM_MAJORITY))
    throw new Error(
      `the etcd data in ${directory} is damaged (${DIFFERS_FROM_MAJORITY}): back up another server. If no other copy is left, delete ${marker} and try again`,
    )
}

interface MemberReplacement<T> {
  /** Writes the new cluster's content. */
  fill(etcd: ManagedEtcd['etcd']): Promise<T>
  /** Writes the other files that belong to the new content. No server can start meanwhile. */
  commit(): Promise<void>
}

/**
 * Creates a single-member cluster in a staging directory, with a temporary CA. Only when it is complete does it replace
 * the server's member, whose data is moved to the returned `aside`.
 */
export async function replaceMember<T>(
  options: ManagedEtcdOptions,
  { fill, commit }: MemberReplacement<T>,
  signal: AbortSignal,
): Promise<{ readonly result: T; readonly aside: string | undefined }> {
  const {
    data,
    pidFile,
    options: { dataDir, listen, log },
  } = await prepareMemberContext(options)
  const staging = join(dataDir, 'etcd.restoring')
  await killOrphanedEtcd(join(staging, 'etcd.pid'), openEtcdDataDir(staging).path, log)
  await rm(staging, { recursive: true, force: true })
  await mkdir(staging, { mode: 0o700 })
  try {
    // The addresses are inherited, unless the file is damaged too.
    const stored = await readMemberFile(dataDir).catch(() => undefined)
    if (stored !== undefined) {
      const advertiseHost = listen.advertise === undefined ? stored.advertiseHost : undefined
      const inherited = { ...stored, advertiseHost: advertiseHost ?? hostOf(stored.peerUrl) }
      await writeMemberFile(staging, { ...inherited, name: newMemberName(), phase: 'initializing', endpoints: [] })
    }
    const staged = await startManagedEtcd({ ...options, dataDir: staging, bootstrapMode: { do: 'init' } }, signal)
    const result = await fill(staged.etcd).finally(staged.stop)
    await killOrphanedEtcd(pidFile, data.path, log)
    const suffix = new Date().toISOString().replace(/[:.]/g, '-')
    const aside = existsSync(join(data.path, 'member')) ? `${data.path}.replaced-${suffix}` : undefined
    // Until the last step there is a member without data, which refuses to start.
    await (aside ? rename(data.path, aside) : rm(data.path, { recursive: true, force: true }))
    await writeMemberFile(dataDir, (await readMemberFile(staging)) as MemberFile)
    await commit()
    await rename(openEtcdDataDir(staging).path, data.path)
    await syncDirectory(dataDir)
    return { result, aside }
  } finally {
    await rm(staging, { recursive: true, force: true })
  }
}
