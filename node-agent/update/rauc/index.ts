/**
 * The RAUC engine: a release is an image in one of two slots. RAUC must be configured with `activate-installed=false`,
 * as `flotilla update init` does, so that a staged release is not booted before the machine holds a reboot slot.
 */
import { constants } from 'node:fs'
import { access, chmod, copyFile, mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { DeadlineError, withDeadline } from '../../../lib/time/deadline.ts'
import { BusRefusedError } from '../../units/systemd/dbus-connection.ts'
import { type EngineFacts, type ReleaseFile, type UpdateEngine, UpdateRefusedError } from '../engine.ts'
import { CONFIRMED_FILE } from '../trial-files.ts'
import { openRaucBus, type RaucBus } from './bus.ts'
import { nextSlot, readVariables, recreateVariables, type Variables, writeVariables } from './grubenv.ts'
import { raucError, UNTRUSTED_FILESYSTEM } from './refusals.ts'
import { checkWritten, deviceBytes, isOlder } from './release.ts'

export interface RaucOptions {
  /** The machine's root directory. Defaults to '/'. */
  readonly root?: string
}

/** A slot as RAUC reports it. Slots without a bootname are children of other slots. */
interface RaucSlot {
  readonly bootname: string
  readonly device: string
  readonly state: 'booted' | 'inactive' | 'active'
  readonly 'boot-status'?: 'good' | 'bad'
  readonly 'bundle.version'?: string
  readonly sha256?: string
  readonly size?: number
}

interface SlotState {
  readonly booted: RaucSlot
  readonly spare: RaucSlot
  /** Undefined if the boot loader is not GRUB. */
  readonly variables: Variables | undefined
  /** RAUC's primary slot, used when there are no GRUB variables. */
  readonly primary: string | undefined
}

const CONFIGURATION = '/etc/rauc/system.conf'
const SOCKET = '/run/dbus/system_bus_socket'
/** On tmpfs and writable only by root. */
const TRUSTED_DIR = '/run/flotilla-update'
const INSTALL_MS = 3_600_000
/** Upper bound for the size of a signature. */
const SIGNATURE_BYTES = 64 * 1024

interface RaucContext {
  readonly bus: RaucBus
  readonly grubenv: string | undefined
  readonly at: (path: string) => string
}

/** Undefined if RAUC is not installed and configured. */
export async function openRaucEngine({ root = '/' }: RaucOptions = {}): Promise<UpdateEngine | undefined> {
  const at = (path: string): string => join(root, path)
  const configuration = await readFile(at(CONFIGURATION), 'utf8').catch(() => undefined)
  const isInstalled = await access(at('/usr/bin/rauc')).then(
    () => true,
    () => false,
  )
  if (configuration === undefined || !isInstalled) return undefined
  const place = /^grubenv=(.+)$/m.exec(configuration)?.[1]
  const grubenv = place === undefined ? undefined : at(place.trim())
  const work = async <T>(signal: AbortSignal, run: (work: RaucContext) => Promise<T>): Promise<T> => {
    const bus = await openRaucBus(at(SOCKET), signal)
    try {
      return await run({ bus, grubenv, at })
    } finally {
      bus.close()
    }
  }
  return {
    name: 'rauc',
    look: (signal) => work(signal, readEngineFacts),
    stage: (release, onPercent, signal) => work(signal, (given) => stage(given, release, onPercent, signal)),
    activate: (bootTries, signal) => work(signal, (given) => activate(given, bootTries)),
    confirm: (signal) => work(signal, confirm),
    reject: (signal) => work(signal, async ({ bus }) => void (await bus.call('Mark', 'ss', ['bad', 'other']))),
    goBack: (signal) =>
      work(signal, async ({ bus }) => {
        await bus.call('Mark', 'ss', ['active', 'other'])
        await bus.call('Mark', 'ss', ['bad', 'booted'])
      }),
  }
}

async function readSlotState({ bus, grubenv }: RaucContext): Promise<SlotState> {
  const [all] = (await bus.call('GetSlotStatus')) as [[string, RaucSlot][]]
  const slots = all.filter(([, { bootname }]) => bootname !== undefined)
  const [, booted] = slots.find(([, { state }]) => state === 'booted') ?? []
  const [, spare] = slots.find(([, { state }]) => state !== 'booted') ?? []
  if (!booted || !spare) throw new Error('RAUC does not know which of its slots is booted: see "rauc status"')
  if (grubenv !== undefined) {
    if ((await readVariables(grubenv)).ORDER === undefined)
      await recreateVariables(grubenv, booted.bootname, spare.bootname)
    return { booted, spare, variables: await readVariables(grubenv), primary: undefined }
  }
  const [primary] = await bus.call('GetPrimary')
  return { booted, spare, variables: undefined, primary: slots.find(([name]) => name === primary)?.[1].bootname }
}

async function readEngineFacts(work: RaucContext): Promise<EngineFacts> {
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
    waiting: undefined,
  }
}

async function runningVersion({ at }: RaucContext): Promise<string> {
  const text = await readFile(at('/usr/lib/os-release'), 'utf8')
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
  await work.bus.call('Mark', 'ss', ['active', 'other'])
}

/** Writes nothing on a normal boot of a confirmed slot. */
async function confirm(work: RaucContext): Promise<void> {
  const { booted, variables = {} } = await readSlotState(work)
  const name = booted.bootname
  const isMarked = variables[`${name}_OK`] === '1' && variables[`${name}_TRY`] === '0'
  if (!isMarked) await work.bus.call('Mark', 'ss', ['good', 'booted'])
  if (work.grubenv !== undefined)
    await writeVariables(work.grubenv, { PROVEN: name, [`${name}_VERSION`]: await runningVersion(work) })
  await writeFile(work.at(CONFIRMED_FILE), '')
}

async function stage(
  work: RaucContext,
  release: ReleaseFile,
  onPercent: (percent: number) => void,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted()
  const { spare } = await readSlotState(work)
  await limitWrites(work, spare, release)
  const reportProgress = monotonicProgress(onPercent)
  const write = async (file: string): Promise<string | undefined> => {
    await check(work, { ...release, path: file }, spare)
    return install(work, file, reportProgress, signal)
  }
  const refused = await write(release.path)
  const words =
    refused !== undefined && UNTRUSTED_FILESYSTEM.test(refused) ? await withTmpfsCopy(work, release, write) : refused
  if (words !== undefined) throw raucError(words)
  const { spare: written } = await readSlotState(work)
  checkVersion(written['bundle.version'], release)
  await checkWritten(work.at(written.device), written)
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
  { at }: RaucContext,
  { path }: ReleaseFile,
  use: (copy: string) => Promise<T>,
): Promise<T> {
  const copy = join(TRUSTED_DIR, basename(path))
  await rm(at(TRUSTED_DIR), { recursive: true, force: true })
  await mkdir(at(TRUSTED_DIR), { mode: 0o700 })
  try {
    await copyFile(at(path), at(copy), constants.COPYFILE_EXCL)
    await chmod(at(copy), 0o600)
    return await use(copy)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ENOSPC') throw cause
    throw new UpdateRefusedError('NoSpace', 'not enough memory to hold the release while RAUC reads it', { cause })
  } finally {
    await rm(at(TRUSTED_DIR), { recursive: true, force: true })
  }
}

/** Runs all checks that are possible before writing the slot. An unreadable bundle is left for RAUC to reject. */
async function check(work: RaucContext, release: ReleaseFile, spare: RaucSlot): Promise<void> {
  const { bus, at } = work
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
  const { size } = await stat(at(release.path))
  const room = await deviceBytes(at(spare.device))
  // The image is stored compressed, so the bundle size minus the signature is a lower bound.
  if (room !== undefined && size - SIGNATURE_BYTES > room)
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
