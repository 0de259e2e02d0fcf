/**
 * The RAUC engine: a release is an image in one of two slots. `flotilla update init` writes a boot setup that suits it,
 * and boot-setup.ts checks the one that it finds.
 */

import { createHash } from 'node:crypto'
import { constants, createReadStream } from 'node:fs'
import { access, chmod, copyFile, mkdir, readFile, realpath, rm, stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { isOlder } from '../../../lib/domain/update/release.ts'
import { run } from '../../../lib/os/command.ts'
import { DeadlineError, withDeadline } from '../../../lib/time/deadline.ts'
import { BusRefusedError } from '../../units/systemd/dbus-connection.ts'
import {
  type EngineStatus,
  type RefusalReason,
  type ReleaseFile,
  type UpdateEngine,
  UpdateRefusedError,
} from '../engine.ts'
import { CONFIRMED_FILE } from '../trial-files.ts'
import { findBootSetupFault } from './boot-setup.ts'
import { openRaucBus, type RaucBus } from './bus.ts'
import { type RaucConfiguration, readConfiguration } from './configuration.ts'
import { nextSlot, readVariables, recreateVariables, type Variables, writeVariables } from './grubenv.ts'

export interface RaucOptions {
  /** The machine's root directory. Defaults to '/'. */
  readonly root?: string
}

interface SlotState extends SystemSlots {
  /** Undefined if the boot loader is not GRUB. */
  readonly variables: Variables | undefined
  /** RAUC's primary slot, used when there are no GRUB variables. */
  readonly primary: string | undefined
}

const SOCKET = '/run/dbus/system_bus_socket'
/** On tmpfs and writable only by root. */
const TRUSTED_DIR = '/run/flotilla-update'
const INSTALL_MS = 3_600_000
/** Upper bound for the size of a signature. */
const SIGNATURE_BYTES = 64 * 1024

interface RaucContext {
  readonly bus: RaucBus
  readonly configuration: RaucConfiguration
  readonly grubenv: string | undefined
  readonly resolvePath: (path: string) => string
}

/** Undefined if RAUC is not installed and configured. */
export async function openRaucEngine({ root = '/' }: RaucOptions = {}): Promise<UpdateEngine | undefined> {
  const resolvePath = (path: string): string => join(root, path)
  const initial = await readConfiguration(resolvePath)
  const isInstalled = await access(resolvePath('/usr/bin/rauc')).then(
    () => true,
    () => false,
  )
  if (initial === undefined || !isInstalled) return undefined
  const work = async <T>(signal: AbortSignal, run: (work: RaucContext) => Promise<T>): Promise<T> => {
    // Read each time, so that a repaired setup needs no restart of the agent.
    const configuration = (await readConfiguration(resolvePath)) ?? initial
    const grubenv = configuration.grubenv && resolvePath(configuration.grubenv)
    const bus = await openRaucBus(resolvePath(SOCKET), signal)
    try {
      return await run({ bus, configuration, grubenv, resolvePath })
    } finally {
      bus.close()
    }
  }
  return {
    name: 'rauc',
    inspect: (signal) => work(signal, readEngineFacts),
    stage: (release, onPercent, signal) => work(signal, (given) => stage(given, release, onPercent, signal)),
    activate: (bootTries, signal) => work(signal, (given) => activate(given, bootTries)),
    confirm: (signal) => work(signal, confirm),
    reject: (signal) => work(signal, async (given) => mark(given, 'bad', (await readSlotState(given)).spare)),
    rollBack: (signal) => work(signal, rollBack),
  }
}

/** Slots are named, because RAUC's "other" may be a rescue slot. */
async function mark({ bus }: RaucContext, state: 'good' | 'bad' | 'active', { name }: RaucSlot): Promise<void> {
  await bus.call('Mark', 'ss', [state, name])
}

async function readSlotState({ bus, configuration, grubenv }: RaucContext): Promise<SlotState> {
  const [all] = (await bus.call('GetSlotStatus')) as [SlotList]
  const slots = selectSlots(all, configuration)
  if (grubenv !== undefined) {
    if ((await readVariables(grubenv)).ORDER === undefined)
      await recreateVariables(grubenv, slots.booted.bootname, slots.spare.bootname)
    return { ...slots, variables: await readVariables(grubenv), primary: undefined }
  }
  const [primary] = await bus.call('GetPrimary')
  return { ...slots, variables: undefined, primary: all.find(([name]) => name === primary)?.[1].bootname }
}

async function rollBack(work: RaucContext): Promise<void> {
  const { booted, spare } = await readSlotState(work)
  await mark(work, 'active', spare)
  await mark(work, 'bad', booted)
}

async function readEngineFacts(work: RaucContext): Promise<EngineStatus> {
  const { booted, spare, variables, primary } = await readSlotState(work)
  const version = await runningVersion(work)
  const next = variables ? nextSlot(variables) : primary
  const isGood = (slot: RaucSlot) =>
    variables ? variables[`${slot.bootname}_OK`] === '1' : slot['boot-status'] === 'good'
  const describeSlot = (slot: RaucSlot, known: string | undefined, isBooted: boolean) => ({
    name: slot.bootname,
    version: known,
    isBooted,
    isGood: isBooted || isGood(slot),
    isNext: slot.bootname === next,
  })
  const spareVersion = spare['bundle.version'] || variables?.[`${spare.bootname}_VERSION`]
  return {
    slots: [describeSlot(booted, version, true), describeSlot(spare, spareVersion, false)],
    version,
    compatible: String(await work.bus.property('Compatible')),
    pendingPackages: undefined,
    setupFault: await findBootSetupFault(work.resolvePath, work.configuration, [booted.device, spare.device]),
  }
}

async function runningVersion({ resolvePath }: RaucContext): Promise<string> {
  const text = await readFile(resolvePath('/usr/lib/os-release'), 'utf8')
  const field = (name: string) => new RegExp(`^${name}="?([^"\\n]*)"?$`, 'm').exec(text)?.[1]
  return field('IMAGE_VERSION') ?? field('VERSION_ID') ?? ''
}

async function activate(work: RaucContext, bootTries: number): Promise<void> {
  const { booted, spare, variables = {} } = await readSlotState(work)
  if (work.grubenv !== undefined) {
    // The new content of the spare slot is unconfirmed, whatever the slot held before.
    const proven = variables.PROVEN === spare.bootname ? '' : (variables.PROVEN ?? '')
    const version = await runningVersion(work)
    const trial = { PROVEN: proven, TRIES: String(bootTries) }
    await writeVariables(work.grubenv, { ...trial, [`${booted.bootname}_VERSION`]: version })
  }
  await mark(work, 'active', spare)
}

/** Writes nothing on a normal boot of a confirmed slot. */
async function confirm(work: RaucContext): Promise<void> {
  const { booted, variables = {} } = await readSlotState(work)
  const name = booted.bootname
  const isMarked = variables[`${name}_OK`] === '1' && variables[`${name}_TRY`] === '0'
  if (!isMarked) await mark(work, 'good', booted)
  if (work.grubenv !== undefined)
    await writeVariables(work.grubenv, { PROVEN: name, [`${name}_VERSION`]: await runningVersion(work) })
  await writeFile(work.resolvePath(CONFIRMED_FILE), '')
}

async function stage(
  work: RaucContext,
  release: ReleaseFile,
  onPercent: (percent: number) => void,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted()
  const slots = await readSlotState(work)
  await limitWrites(work, slots.spare, release)
  // Best effort: RAUC may run outside systemd.
  if (release.weight !== undefined) await work.bus.setWeight(release.weight).catch(() => undefined)
  const reportProgress = monotonicProgress(onPercent)
  const write = async (file: string): Promise<string | undefined> => {
    await check(work, { ...release, path: file }, slots)
    return install(work, file, reportProgress, signal)
  }
  const refused = await write(release.path)
  const words =
    refused !== undefined && UNTRUSTED_FILESYSTEM.test(refused) ? await withTmpfsCopy(work, release, write) : refused
  if (words !== undefined) throw raucError(words)
  const { spare: written, variables, primary } = await readSlotState(work)
  // A RAUC that started before activate-installed=false was set has activated the slot.
  if ((variables ? nextSlot(variables) : primary) === written.bootname) await mark(work, 'bad', written)
  checkVersion(written['bundle.version'], release)
  const isCopy = written.type === 'raw' && !work.configuration.hasPostInstallHandler
  if (isCopy) await checkWritten(work.resolvePath(written.device), written, work.resolvePath(release.path))
  reportProgress(100)
}

/** RAUC reports 100% even on failure, and starts over when retried with a copy. */
function monotonicProgress(onPercent: (percent: number) => void): (percent: number) => void {
  let highest = 0
  return (percent) => {
    if (percent <= highest) return
    highest = percent
    onPercent(percent)
  }
}

/** RAUC rejects files whose device it cannot identify, such as on subvolumes, so it gets a root-only copy. */
async function withTmpfsCopy<T>(
  { resolvePath }: RaucContext,
  { path }: ReleaseFile,
  use: (copy: string) => Promise<T>,
): Promise<T> {
  const copy = join(TRUSTED_DIR, basename(path))
  await rm(resolvePath(TRUSTED_DIR), { recursive: true, force: true })
  await mkdir(resolvePath(TRUSTED_DIR), { mode: 0o700 })
  try {
    await copyFile(resolvePath(path), resolvePath(copy), constants.COPYFILE_EXCL)
    await chmod(resolvePath(copy), 0o600)
    return await use(copy)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ENOSPC') throw cause
    throw new UpdateRefusedError('NoSpace', 'not enough memory to hold the release while RAUC reads it', { cause })
  } finally {
    await rm(resolvePath(TRUSTED_DIR), { recursive: true, force: true })
  }
}

/** Runs all checks that are possible before writing the slot. An unreadable bundle is left for RAUC to reject. */
async function check(work: RaucContext, release: ReleaseFile, { spare, hasOtherTargets }: SystemSlots): Promise<void> {
  const { bus, resolvePath } = work
  const info = await bus.call('Info', 's', [release.path]).catch((error: unknown) => {
    if (error instanceof BusRefusedError) return undefined
    throw error
  })
  if (info === undefined) return
  const [compatible, version] = info.map(String) as [string, string]
  const own = String(await bus.property('Compatible'))
  if (compatible !== own || (release.compatible ?? own) !== own)
    throw new UpdateRefusedError('Incompatible', `the release is for ${compatible}, and this machine is ${own}`)
  checkVersion(version, release)
  const running = await runningVersion(work)
  if (!release.allowDowngrade && isOlder(version, running))
    throw new UpdateRefusedError('TooOld', `${version} is older than the running version ${running}`)
  const { size } = await stat(resolvePath(release.path))
  const room = await deviceBytes(resolvePath(spare.device))
  // The image is stored compressed, so the bundle size minus the signature is a lower bound.
  if (room !== undefined && !hasOtherTargets && size - SIGNATURE_BYTES > room)
    throw new UpdateRefusedError('TooBig', `the release has ${size} bytes, but the slot holds only ${room}`)
}

function checkVersion(found: string | undefined, { version }: ReleaseFile): void {
  if (found !== version)
    throw new UpdateRefusedError('Incompatible', `the file contains ${found || 'no version'}, not ${version}`)
}

async function limitWrites({ bus }: RaucContext, { device }: RaucSlot, release: ReleaseFile): Promise<void> {
  const { diskWriteBytesPerSecond: bytes } = release
  await bus.limitWrites(device, bytes).catch((cause: unknown) => {
    if (bytes === undefined) return // no limit was requested
    throw new Error("systemd failed to limit RAUC's write rate", { cause })
  })
}

/** Resolves with RAUC's error message if the installation failed. */
async function install(
  { bus }: RaucContext,
  path: string,
  onPercent: (percent: number) => void,
  signal: AbortSignal,
): Promise<string | undefined> {
  const write = () => bus.install(path, (percent) => percent < 100 && onPercent(percent))
  const result = await withDeadline(signal, INSTALL_MS, write).catch(async (error: unknown) => {
    if (signal.aborted || error instanceof DeadlineError) await bus.stop()
    throw error
  })
  return result === 0 ? undefined : String(await bus.property('LastError'))
}

/** Classifies RAUC's errors by their text, since RAUC has no error codes. */
const REASONS: readonly (readonly [RegExp, RefusalReason])[] = [
  [/Compatible mismatch/i, 'Incompatible'],
  [/Verify error|unable to get (local )?issuer|self-signed|certificate (is not|has expired|purpose)/i, 'UnknownSigner'],
  [/bundle identifier|Signature size|exceeds bundle size|not a multiple|truncated|payload is corrupted/i, 'Damaged'],
  [/digest failure|content verify error|verification failure|signature (verification )?fail|CMS/i, 'BadSignature'],
  [/too small for|larger than|No space left on device/i, 'TooBig'],
  [/format '[^']*' not allowed|\/dev\/mapper\/control|unsupported bundle|No handler|not supported/i, 'Unsupported'],
]

/** RAUC does not trust the bundle's filesystem to prevent concurrent changes. */
const UNTRUSTED_FILESYSTEM = /unable to find mounted device|unsafe filesystem|unkown filesystem|unknown filesystem/i

/** Returns an UpdateRefusedError if the release is at fault, otherwise a retryable error. */
function raucError(words: string): Error {
  const reason = REASONS.find(([pattern]) => pattern.test(words))?.[1]
  return reason ? new UpdateRefusedError(reason, words) : new Error(`RAUC: ${words}`)
}

const SECTOR_BYTES = 512

/** The size of a partition or its backing file; undefined if sysfs does not report it. */
async function deviceBytes(path: string): Promise<number | undefined> {
  const found = await stat(path)
  if (found.isFile()) return found.size
  const sectors = await readFile(`/sys/class/block/${basename(await realpath(path))}/size`, 'utf8').catch(() => '')
  return sectors === '' ? undefined : Number(sectors) * SECTOR_BYTES
}

interface Written {
  readonly sha256?: string
  readonly size?: number
}

/**
 * Reads a raw slot back and compares it with the digest that RAUC reported, which is that of the image in the bundle.
 * It does not apply to a slot that RAUC formats, extracts an archive to or resizes, or that a hook modifies.
 */
async function checkWritten(device: string, { sha256, size }: Written, bundle: string): Promise<void> {
  if (sha256 === undefined || !size) throw new Error('RAUC did not report the digest and size of the written image')
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(device, { end: size - 1 })) hash.update(chunk as Buffer)
  const found = hash.digest('hex')
  if (found !== sha256 && !(await hasHooks(bundle)))
    throw new Error(`the spare slot has digest ${found}, not ${sha256}: the disk may be faulty`)
}

/** RAUC has verified the bundle already. */
async function hasHooks(bundle: string): Promise<boolean> {
  const { code, stdout } = await run('rauc', ['info', '--no-verify', '--output-format=shell', bundle], {
    timeoutMs: 60_000,
  })
  return code === 0 && /^RAUC_IMAGE_HOOKS_\d+='[^']/m.test(stdout)
}

/** A slot as RAUC reports it. Slots without a bootname are children of other slots. */
interface SlotStatus {
  readonly class: string
  readonly type: string
  readonly bootname: string
  readonly device: string
  readonly state: 'booted' | 'inactive' | 'active'
  readonly 'boot-status'?: 'good' | 'bad'
  readonly 'bundle.version'?: string
  readonly sha256?: string
  readonly size?: number
}

interface RaucSlot extends SlotStatus {
  /** Such as rootfs.1. */
  readonly name: string
}

type SlotList = readonly (readonly [name: string, status: SlotStatus])[]

interface SystemSlots {
  readonly booted: RaucSlot
  readonly spare: RaucSlot
  /** A bundle may hold further images, such as one for an application partition. */
  readonly hasOtherTargets: boolean
}

/**
 * Selects the two system slots among those that RAUC reports. The spare slot is the one that RAUC installs to:
 * writable, and of the booted slot's class. A rescue slot is neither.
 */
function selectSlots(list: SlotList, { readOnlySlots }: Pick<RaucConfiguration, 'readOnlySlots'>): SystemSlots {
  const all = list.map(([name, status]) => ({ ...status, name }))
  const booted = all.find(({ state }) => state === 'booted')
  if (!booted) throw new Error('RAUC does not know which of its slots is booted: see "rauc status"')
  const writable = all.filter((slot) => slot !== booted && !readOnlySlots.has(slot.name))
  const [spare, ...more] = writable.filter((slot) => slot.class === booted.class && slot.bootname !== undefined)
  if (!spare || readOnlySlots.has(booted.name))
    throw new Error(`the booted slot ${booted.name} is not one of an A/B pair; boot a system slot to resume updates`)
  if (more.length > 0)
    throw new Error(`RAUC has more than two writable slots of class ${booted.class}; mark the others readonly=true`)
  return { booted, spare, hasOtherTargets: writable.length > 1 }
}
