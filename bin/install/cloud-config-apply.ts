/** Applies one file of user data, and validates all of it before changing the machine. */
import { hostname } from 'node:os'
import { isBootstrapUrl } from '../../lib/domain/join/bootstrap-url.ts'
import { readBootID } from '../../lib/os/boot.ts'
import { syncSystemDirectories } from '../../lib/os/host-flush.ts'
import { applySteps } from '../../node-agent/cloud-config/apply.ts'
import { type DaemonSettings, readDaemonSettings } from '../../node-agent/cloud-config/daemon-settings.ts'
import type { Finding } from '../../node-agent/cloud-config/findings.ts'
import type { History } from '../../node-agent/cloud-config/history.ts'
import { inspectHost } from '../../node-agent/cloud-config/host.ts'
import { download } from '../../node-agent/cloud-config/ignition/resources.ts'
import { type CommandStep, planCloudConfig } from '../../node-agent/cloud-config/plan.ts'
import type { Metadata } from '../../node-agent/cloud-config/platforms.ts'
import { readUserData, type UserDataRead } from '../../node-agent/cloud-config/read.ts'
import {
  isIgnitionApplied,
  readRecord,
  recordIgnition,
  sha256Of,
  writeRecord,
} from '../../node-agent/cloud-config/record.ts'
import type { Provisioning } from '../../node-agent/cloud-config/schema.ts'
import { runScripts, startUserScript } from '../../node-agent/cloud-config/scripts.ts'
import type { Source } from '../../node-agent/cloud-config/sources.ts'
import { activateUnits, type CommandOptions, runUnitCommands } from '../../node-agent/cloud-config/unit-commands.ts'
import { installCompatUnits } from '../../node-agent/compat-units/generator.ts'
import type { CommandContext } from '../cli/client/session.ts'
import { applyFleetSettings, FleetUnavailableError, hasAgent, validateDiscoveryUrl } from './cloud-config-fleet.ts'

export interface ApplyFlags {
  readonly url?: string
  readonly boot?: true
  readonly reprovision?: true
  readonly dataDir: string
  /** In milliseconds. */
  readonly unitTimeout: number
}

export interface Run extends ApplyFlags {
  readonly history: History
}

/** The user data has errors. At boot, `applyFallback` may still apply its `adminKeys`. */
export class InvalidUserDataError extends Error {
  /** The formatted errors. */
  details: readonly string[] = []
  adminKeys: readonly string[] = []
}

/** Prints the findings and rejects on errors. Downloads come first, so that a failed one changes nothing. */
async function readChecked(
  { name, bytes, metadata }: Source,
  run: Run,
  session: CommandContext,
): Promise<UserDataRead> {
  const options = {
    host: inspectHost('/', metadata?.addresses),
    validateDiscovery: validateDiscoveryUrl,
    isInactive: run.history.inactiveTest({ sha256: sha256Of(bytes), isBoot: run.boot ?? false }),
  }
  const first = readUserData(bytes, options)
  const remote = first.is === 'ignition' ? first.remote : []
  const read =
    remote.length === 0 ? first : readUserData(bytes, { ...options, downloads: await download(remote, session) })
  for (const finding of read.findings) await session.print(formatFinding(name, finding))
  throwOnErrors(name, read)
  if (run.boot) run.history.markBooted()
  // Saved before the record, whose presence without a history marks a machine of an earlier version.
  await run.history.save()
  return read
}

export async function applySource(source: Source, run: Run, context: CommandContext): Promise<void> {
  const { name, bytes, metadata } = source
  const { dataDir, history, unitTimeout: timeoutMs } = run
  const read = await readChecked(source, run, context)
  const config = withMetadata(read, metadata)
  const sha256 = sha256Of(bytes)
  const bootID = readBootID()
  const before = await readRecord(dataDir)
  const isRepeated = before?.sha256 === sha256 && before.bootID === bootID
  let changes = 0
  const print = (text: string) => {
    changes++
    return context.print(text)
  }
  const session = { ...context, print }
  const target = { ...session, root: '/', dataDir, history, bootID, instanceID: metadata?.instanceID, timeoutMs }
  const { scripts = [] } = config
  await runScripts(
    scripts.filter(({ runs }) => runs === 'early'),
    target,
  )
  const steps = planCloudConfig(config, { hostname: hostname(), ...inspectHost('/', metadata?.addresses) })
  const { files, changed } = await applySteps(steps, target)
  const commands = steps.filter((step) => step.do === 'command')
  const record = {
    source: name,
    sha256,
    bootID,
    files: Object.fromEntries(files),
    appliedAt: isRepeated ? before.appliedAt : new Date().toISOString(),
    ...(config.hostname !== undefined && { hostname: config.hostname }),
  }
  const issued = isRepeated ? (before.issued ?? commands.length) : 0
  const onIssued = (count: number) => writeRecord(dataDir, { ...record, issued: count })
  await onIssued(issued)
  const finish = async () => {
    await runScripts(
      scripts.filter(({ runs }) => runs !== 'early'),
      target,
    )
    if (changes > 0) await syncSystemDirectories()
    if (read.is !== 'ignition') return
    const isNew = changed.size > 0 || !(await isIgnitionApplied(dataDir, sha256))
    if (isNew) await activateUnits(config.activated ?? [], print)
    await recordIgnition(dataDir, sha256)
  }
  try {
    await startUnitsAndJoin(commands, readDaemonSettings(config), { changed, issued, onIssued, timeoutMs }, session)
  } catch (error) {
    // Units and scripts start even if the fleet is unreachable.
    if (error instanceof FleetUnavailableError) await finish()
    throw error
  }
  await finish()
  if (read.is === 'script' && !isRepeated) await startUserScript(read.script, target)
  await context.print(changes === 0 ? `${name}: unchanged` : `${name}: applied`)
}

/**
 * Joins the fleet just before the first command that needs it, as CoreOS did when it started etcd, or else after the
 * last. If joining fails, the remaining commands still run before this rejects.
 */
async function startUnitsAndJoin(
  commands: readonly CommandStep[],
  settings: DaemonSettings,
  progress: Pick<CommandOptions, 'changed' | 'issued' | 'onIssued' | 'timeoutMs'>,
  session: CommandContext,
): Promise<void> {
  await installCompatUnits()
  let joined: Promise<void> | undefined
  const join = () => {
    joined ??= applyFleetSettings(settings, { ...session, timeoutMs: progress.timeoutMs })
    return joined
  }
  // The last line reports a failure.
  const joinFleet = () => join().then(hasAgent, hasAgent)
  // Flotilla's own services may be listed after a unit that needs them, and change what the settings apply to.
  const isOwnService = ({ unit }: CommandStep) => unit.startsWith('flotilla-')
  const onIssued = (count: number) => {
    if (commands.slice(count - 1, count).some(isOwnService)) joined = undefined
    return progress.onIssued(count)
  }
  await runUnitCommands(commands, { ...session, ...progress, onIssued, joinFleet })
  // A fleet that was slow to form may have done so while the units waited for it.
  const hasFailed = await joined?.then(
    () => false,
    () => true,
  )
  if (hasFailed && isBootstrapUrl(settings.discovery ?? '') && (await hasAgent())) joined = undefined
  await join()
}

/** The file overrides the platform's metadata, except that SSH keys are merged. */
export function withMetadata(read: UserDataRead, { hostname: name, keys = [] }: Partial<Metadata> = {}): Provisioning {
  const config: Provisioning = 'config' in read ? read.config : {}
  const all = [...keys, ...(config.ssh_authorized_keys ?? [])]
  return {
    ...config,
    hostname: config.preserve_hostname ? undefined : (config.hostname ?? name),
    ...(all.length > 0 && { ssh_authorized_keys: all }),
  }
}

export function throwOnErrors(file: string, read: UserDataRead): void {
  const errors = read.findings.filter(({ severity }) => severity === 'error')
  if (errors.length === 0) return
  const error = new InvalidUserDataError(`${file} has ${formatFindingCount(errors, 'error')}; fix the file to apply it`)
  error.details = errors.map((finding) => formatFinding(file, finding))
  error.adminKeys = (read.is === 'nothing' && read.adminKeys) || []
  throw error
}

export function formatFindingCount(findings: readonly Finding[], severity: Finding['severity']): string {
  const count = findings.filter((each) => each.severity === severity).length
  return count === 1 ? `1 ${severity}` : `${count} ${severity}s`
}

/** Uses the compiler format, which editors can jump to. */
export function formatFinding(file: string, { severity, line, column, message }: Finding): string {
  return `${file}:${line}:${column}: ${severity}: ${message}`
}
