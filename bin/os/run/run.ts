/** `flotilla os run`: boots a copy of an image under QEMU, until the machine powers off or the user presses Ctrl-C. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { homedir } from 'node:os'
import { join, parse, resolve } from 'node:path'
import { tryLock } from '../../../lib/os/socket-lock.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { describeFileError } from '../../cli/terminal/failure.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { step } from '../../cli/terminal/progress.ts'
import { identifyImage, readValidUserData } from '../inputs.ts'
import { formatSize, MIB, osDataDirectory } from '../options.ts'
import { requireTools, runTool, type ToolContext } from '../tools.ts'
import { prepareDisk, writeConfigDrive } from './machine-files.ts'
import {
  type Accelerator,
  chooseAccelerator,
  escaped,
  hardwareArguments,
  QEMU,
  type Qemu,
  startQemu,
  uefiArguments,
  waitForConsole,
} from './qemu.ts'

interface Forward {
  readonly host: number
  readonly guest: number
}

export interface RunOptions {
  readonly image: string
  readonly qemuArguments: readonly string[]
  readonly cloudConfig?: string
  readonly name?: string
  readonly reset?: boolean
  /** Bytes. */
  readonly memory: number
  readonly diskSize: number
  readonly cpus?: number
  readonly uefi?: boolean
  readonly sshKey?: readonly string[]
  readonly sshPort?: number
  readonly forward?: readonly Forward[]
  readonly accel: Accelerator | 'auto'
}

const DEFAULT_SSH_PORT = 2222
const MIN_MEMORY = 512 * MIB
const BOOT_TIMEOUT_MS = 30 * 60_000
const SHUTDOWN_TIMEOUT_MS = 180_000
/** A machine that is still booting ignores the button. */
const BUTTON_INTERVAL_MS = 5_000

export async function runImage(options: RunOptions, io: Io, context: CommandContext): Promise<void> {
  const image = await identifyImage(options.image)
  if (options.memory < MIN_MEMORY) throw new Error(`--memory must be at least ${formatSize(MIN_MEMORY)}`)
  const userData =
    options.cloudConfig === undefined ? undefined : await readValidUserData(options.cloudConfig, io, context)
  const givenKeys = options.sshKey && (await readSshKeys(options.sshKey))
  requireTools([QEMU, 'qemu-img', 'mformat', 'mcopy', 'setpriv'], context)
  const firmware = options.uefi ? uefiArguments() : []
  const name = options.name ?? machineNameOf(image.path)
  const directory = join(osDataDirectory(context.env), 'machines', name)
  const lock = await tryLock(`os-run/${createHash('sha256').update(directory).digest('hex')}`)
  if (lock === undefined) throw new Error(`the machine ${name} is already running: start another one with --name`)
  try {
    const forwards = await reservePorts(options)
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const disk = await prepareDisk(directory, { ...options, image }, context)
    if (options.reset) await rm(join(directory, 'openstack'), { recursive: true, force: true })
    const access = givenKeys ?? (await findSshKeys(directory, context))
    const drive = await writeConfigDrive(
      directory,
      { hostname: name, publicKeys: access.publicKeys, userData },
      context,
    )
    const accelerator =
      options.accel === 'auto' ? await chooseAccelerator(image, osDataDirectory(context.env), context) : options.accel
    const { memory, cpus = accelerator === 'kvm' ? 2 : 1 } = options
    const consoleFile = join(directory, 'console.log')
    await rm(consoleFile, { force: true })
    const rules = forwards.map(({ host, guest }) => `,hostfwd=tcp:127.0.0.1:${host}-:${guest}`).join('')
    const args = [
      hardwareArguments({
        accelerator,
        cpus,
        memory,
        consoleFile,
        disk: `format=qcow2,discard=unmap,file=${escaped(disk)}`,
      }),
      ['-name', name, '-drive', `if=virtio,format=raw,readonly=on,file=${escaped(drive)}`],
      ['-netdev', `user,id=net,ipv6=off${rules}`, '-device', 'virtio-net-pci,netdev=net,romfile='],
      firmware,
      options.qemuArguments,
    ]
    await context.print(`console: ${consoleFile}`)
    await context.print(sshCommand(forwards[0]?.host ?? DEFAULT_SSH_PORT, access))
    await supervise(startQemu(args.flat(), context), name, consoleFile, context)
  } finally {
    await lock.release()
  }
}

/** Such as flotilla-os-1-0, which is also a valid host name. */
export function machineNameOf(image: string): string {
  const words = parse(image)
    .name.toLowerCase()
    .slice(0, 63)
    .match(/[a-z0-9]+/g)
  return words?.join('-') ?? 'flotilla-os'
}

function sshCommand(port: number, { identity }: SshAccess): string {
  const quoted = (path: string) => (/^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`)
  // Every machine has its own host key, but they all appear at 127.0.0.1.
  return `ssh -p ${port} ${identity ? `-i ${quoted(identity)} ` : ''}-o NoHostAuthenticationForLocalhost=yes core@127.0.0.1`
}

/** The forward for SSH comes first. */
async function reservePorts({ sshPort, forward = [] }: RunOptions): Promise<Forward[]> {
  const ssh = sshPort ?? (await freePort(DEFAULT_SSH_PORT)) ?? (await freePort(0)) ?? DEFAULT_SSH_PORT
  const forwards = [{ host: ssh, guest: 22 }, ...forward]
  for (const { host } of forwards)
    if ((await freePort(host)) === undefined)
      throw new Error(`cannot listen on 127.0.0.1:${host}, which is in use or reserved for root: choose another port`)
  return forwards
}

async function freePort(port: number): Promise<number | undefined> {
  const server = createServer().listen(port, '127.0.0.1')
  try {
    await once(server, 'listening')
    return (server.address() as AddressInfo).port
  } catch {
    return undefined // in use, or not permitted
  } finally {
    await new Promise((resolve) => server.close(resolve))
  }
}

async function supervise(qemu: Qemu, name: string, consoleFile: string, context: CommandContext): Promise<void> {
  const { signal, note } = context
  const ready = /flotilla-os: ready, user data (\w+)\r?\n/
  const booted = await step(context, 'booting; Ctrl-C shuts the machine down', () =>
    waitForConsole(qemu, consoleFile, ready, BOOT_TIMEOUT_MS, signal),
  ).catch(() => {
    if (!signal.aborted) note(`warning: ${name} has not finished booting; see ${consoleFile}`)
    return null
  })
  if (booted !== null && booted[1] !== 'active')
    note(
      'warning: the user data has not been applied completely; run "journalctl -u flotilla-cloud-config" on the machine',
    )
  if (booted !== null) await context.print(`ready: ${name} has booted`)
  if (!signal.aborted) await Promise.race([qemu.exited, once(signal, 'abort')])
  if (!qemu.isRunning()) return qemu.exited
  note('shutting down; Ctrl-C again cuts the power')
  qemu.pressPowerButton()
  const timers = [setInterval(qemu.pressPowerButton, BUTTON_INTERVAL_MS), setTimeout(qemu.kill, SHUTDOWN_TIMEOUT_MS)]
  await qemu.exited.finally(() => timers.map(clearTimeout))
}

/** The identities that ssh tries without being told. */
const DEFAULT_IDENTITIES = ['id_ed25519', 'id_ed25519_sk', 'id_ecdsa', 'id_ecdsa_sk', 'id_rsa']

interface SshAccess {
  readonly publicKeys: readonly string[]
  /** The private key to name on the ssh command line. */
  readonly identity?: string | undefined
}

const keysIn = (text: string) =>
  text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /^(?:ssh|ecdsa|sk)-\S+ AAAA/.test(line))

async function readSshKeys(files: readonly string[]): Promise<SshAccess> {
  const publicKeys: string[] = []
  for (const file of files) {
    const text = await readFile(file, 'utf8').catch((error) => {
      throw new Error(`cannot read ${file}: ${describeFileError(error)}`)
    })
    if (keysIn(text).length === 0) throw new Error(`${file} is not an SSH public key: pass the file that ends in .pub`)
    publicKeys.push(...keysIn(text))
  }
  const identities = files.filter((file) => file.endsWith('.pub')).map((file) => resolve(file.slice(0, -4)))
  return { publicKeys, identity: identities.find(existsSync) }
}

/**
 * Finds the SSH keys that may log in to a virtual machine. The keys of ssh-agent and ~/.ssh. If there are none, creates
 * one in `directory`.
 */
async function findSshKeys(directory: string, context: ToolContext): Promise<SshAccess> {
  const { SSH_AUTH_SOCK, HOME = homedir() } = context.env
  const inAgent = SSH_AUTH_SOCK
    ? await runTool(['timeout', '5', 'ssh-add', '-L'], context, { env: { SSH_AUTH_SOCK } }).catch(() => '')
    : ''
  const inFiles = DEFAULT_IDENTITIES.map((name) => readFile(join(HOME, '.ssh', `${name}.pub`), 'utf8').catch(() => ''))
  const publicKeys = [...new Set([inAgent, ...(await Promise.all(inFiles))].flatMap(keysIn))]
  if (publicKeys.length > 0) return { publicKeys }
  const identity = join(directory, 'id_ed25519')
  requireTools(['ssh-keygen'], context)
  if (!existsSync(identity))
    await runTool(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', 'flotilla-os', '-f', identity], context)
  return readSshKeys([`${identity}.pub`])
}
