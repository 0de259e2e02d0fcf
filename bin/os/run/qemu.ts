/** Starts and stops QEMU. */
// biome-ignore lint/style/noRestrictedImports: supervises a virtual machine
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { access, constants, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { readBootID } from '../../../lib/os/boot.ts'
import { installAdvice } from '../../../lib/os/install-advice.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { step } from '../../cli/terminal/progress.ts'
import type { DiskImage } from '../inputs.ts'
import { MIB } from '../options.ts'
import { environmentOf, type ToolContext, ToolError } from '../tools.ts'

export const QEMU = 'qemu-system-x86_64'
/** Debian's and Ubuntu's, then Fedora's and Arch's. */
const FIRMWARE = [
  '/usr/share/OVMF/OVMF_CODE_4M.fd',
  '/usr/share/OVMF/OVMF_CODE.fd',
  '/usr/share/edk2/x64/OVMF_CODE.4m.fd',
]
/** With KVM, the kernel starts init within a few seconds of GRUB's countdown. */
const PROBE_TIMEOUT_MS = 20_000
/** x86-64-v2. For an Intel model, Linux isolates its page tables, which makes every emulated system call very slow. */
const EMULATED_CPU = 'qemu64,-svm,+ssse3,+sse4.1,+sse4.2,+popcnt'
const MAX_STDERR_CHARACTERS = 16_384

export type Accelerator = 'kvm' | 'tcg'

export interface Hardware {
  readonly accelerator: Accelerator
  readonly cpus: number
  /** Bytes. */
  readonly memory: number
  readonly consoleFile: string
  /** The options of the boot disk's `-drive`. */
  readonly disk: string
}

/** A comma separates QEMU's options unless it is doubled. */
export const escaped = (path: string): string => path.replaceAll(',', ',,')

export function hardwareArguments({ accelerator, cpus, memory, consoleFile, disk }: Hardware): string[] {
  return [
    [
      '-nodefaults',
      '-no-user-config',
      '-display',
      'none',
      '-machine',
      'q35,sata=off,smbus=off,smm=off',
      '-accel',
      accelerator,
    ],
    ['-cpu', accelerator === 'kvm' ? 'host' : EMULATED_CPU, '-smp', String(cpus), '-m', `${memory / MIB}M`],
    ['-chardev', `file,id=console,path=${escaped(consoleFile)}`, '-serial', 'chardev:console'],
    ['-drive', `if=none,id=disk,${disk}`, '-device', 'virtio-blk-pci,drive=disk,bootindex=1'],
    ['-device', 'virtio-rng-pci', '-device', 'i6300esb'],
  ].flat()
}

/** The firmware's variables are not saved; it finds GRUB at the default path. */
export function uefiArguments(): string[] {
  const code = FIRMWARE.find(existsSync)
  if (code === undefined) throw new Error(`cannot find the UEFI firmware; ${installAdvice('ovmf')}`)
  const flash = (file: string, option: string) => ['-drive', `if=pflash,format=raw,file=${file},${option}`]
  return [...flash(code, 'readonly=on'), ...flash(code.replace('CODE', 'VARS'), 'snapshot=on')]
}

export interface Qemu {
  /** Rejects if QEMU fails. */
  readonly exited: Promise<void>
  isRunning(): boolean
  pressPowerButton(): void
  kill(): void
}

/** QEMU has its own process group, so Ctrl-C does not cut the machine's power. It is killed if this process dies. */
export function startQemu(args: readonly string[], context: Pick<ToolContext, 'env'>): Qemu {
  const child = spawn('setpriv', ['--pdeathsig', 'TERM', QEMU, '-qmp', 'stdio', ...args], {
    env: environmentOf(context),
    detached: true,
    stdio: ['pipe', 'ignore', 'pipe'],
  })
  let stderr = ''
  child.stderr.on('data', (chunk) => {
    stderr = `${stderr}${chunk}`.slice(-MAX_STDERR_CHARACTERS)
  })
  child.stdin.on('error', () => undefined) // the exit status reports the cause
  const execute = (command: string) => void child.stdin.write(`${JSON.stringify({ execute: command })}\n`)
  execute('qmp_capabilities')
  const exited = once(child, 'close').then(([code, signal]) => {
    if (code !== 0) throw new ToolError('QEMU', stderr || `terminated by ${signal}`)
  })
  exited.catch(() => undefined) // callers await it later
  return {
    exited,
    isRunning: () => child.exitCode === null && child.signalCode === null,
    pressPowerButton: () => execute('system_powerdown'),
    kill: () => void child.kill('SIGTERM'),
  }
}

/** Resolves with the first match on the console, or with null if QEMU exits first. */
export function waitForConsole(qemu: Qemu, file: string, pattern: RegExp, timeoutMs: number, signal: AbortSignal) {
  const check = async () =>
    pattern.exec(await readFile(file, 'latin1').catch(() => '')) ?? (qemu.isRunning() ? undefined : null)
  return waitFor(check, { timeoutMs, signal, everyMs: 250, what: 'the boot' })
}

/**
 * In some nested virtual machines, /dev/kvm opens but a kernel never finishes booting, so only a boot proves that KVM
 * works. The result is stored in `directory` until the host reboots.
 */
export async function chooseAccelerator(
  image: DiskImage,
  directory: string,
  context: CommandContext,
): Promise<Accelerator> {
  const emulate = (reason: string) => {
    context.note(`${reason}; using emulation, which is many times slower`)
    return 'tcg' as const
  }
  if (process.arch !== 'x64' || !existsSync('/dev/kvm')) return emulate('this host has no KVM for x86-64')
  const isPermitted = await access('/dev/kvm', constants.R_OK | constants.W_OK).then(
    () => true,
    () => false,
  )
  if (!isPermitted) return emulate('you are not in the group that may use /dev/kvm')
  const resultFile = join(directory, 'kvm-probe')
  const bootId = readBootID()
  const [probedBoot, earlier] = (await readFile(resultFile, 'utf8').catch(() => '')).split(' ')
  const works =
    probedBoot === bootId
      ? earlier === 'true'
      : await step(context, 'checking whether KVM works', () => bootsWithKvm(image, directory, context))
  await writeFile(resultFile, `${bootId} ${works}`)
  return works ? 'kvm' : emulate('a probe boot with KVM failed (--accel kvm tries it anyway)')
}

async function bootsWithKvm({ path, format }: DiskImage, directory: string, context: ToolContext): Promise<boolean> {
  const consoleFile = join(directory, 'kvm-probe.log')
  await rm(consoleFile, { force: true })
  const disk = `format=${format},file=${escaped(path)},snapshot=on`
  const qemu = startQemu(
    hardwareArguments({ accelerator: 'kvm', cpus: 1, memory: 1024 * MIB, consoleFile, disk }),
    context,
  )
  const started = await waitForConsole(
    qemu,
    consoleFile,
    /flotilla-os: starting/,
    PROBE_TIMEOUT_MS,
    context.signal,
  ).catch(() => null)
  qemu.kill()
  await qemu.exited.catch(() => undefined)
  context.signal.throwIfAborted()
  return started !== null
}
