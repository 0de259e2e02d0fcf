/** A guest under QEMU's emulation, controlled through SSH, its API server and QEMU's monitor. */
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import * as assert from 'uvu/assert'
import { waitFor } from '../../../lib/async/wait-for.ts'
import type { ShellResult } from '../clients/manual.ts'
import type { RunningProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'
import { TIMEOUT_FACTOR } from '../timeouts.ts'
import { within } from '../within.ts'
import { HOME, runIsolated, STEP, shell, startIsolated, trace } from './host.ts'

export const SSH_KEY = join(HOME, '.ssh/id_ed25519')
/** The guest's clock counts its instructions while it is busy, so a slow or loaded host causes no timeouts in it. */
export const COUNTED_CLOCK = '-icount shift=1,sleep=on'
/** The same, but idle time is skipped, so that long timers expire at once. */
export const SKIPPING_CLOCK = '-icount shift=1,sleep=off'
/** Without SSSE3, programs compute SHA-256 with scalar code, which is twice as fast to emulate. */
const CPU = '-cpu qemu64,-svm'
/** Each query takes CPU time from the guest. */
const POLL_INTERVAL_MS = 4_000

export async function publicKey(): Promise<string> {
  if (!existsSync(SSH_KEY)) await shell(`ssh-keygen -q -t ed25519 -N '' -f ${SSH_KEY}`)
  return readFileSync(`${SSH_KEY}.pub`, 'utf8').trim()
}

export interface Login {
  /** user@address */
  readonly destination: string
  readonly port: number
}

const FORWARDED_LOGIN: Login = { destination: 'core@127.0.0.1', port: 2222 }

export class Guest {
  readonly process: RunningProcess
  readonly #consoleFile: string
  readonly #sockets: string
  readonly #login: Login
  #hasExited = false
  #countdowns = 0

  private constructor(running: RunningProcess, consoleFile: string, sockets: string, login: Login) {
    this.process = running
    this.#consoleFile = consoleFile
    this.#sockets = sockets
    this.#login = login
    const timer = setInterval(() => this.#skipCountdown(), 250)
    void running.exited.then(() => {
      this.#hasExited = true
      clearInterval(timer)
    })
  }

  /** GRUB busy-waits, so with a counted clock its three seconds take a minute. Enter boots the entry that it chose. */
  #skipCountdown(): void {
    const countdowns = this.console.split('executed automatically in 3s').length - 1
    if (countdowns > this.#countdowns) this.monitor('sendkey ret').catch(() => undefined)
    this.#countdowns = countdowns
  }

  /** `command` must accept QEMU's arguments at its end, and by default forward port 2222 to SSH. */
  static async start(command: string, consoleFile: string, login = FORWARDED_LOGIN): Promise<Guest> {
    await publicKey()
    rmSync(consoleFile, { force: true })
    const sockets = tempDir()
    return new Guest(
      await startIsolated(`${command} ${CPU} -qmp unix:${sockets}/qmp,server=on,wait=off`),
      consoleFile,
      sockets,
      login,
    )
  }

  get console(): string {
    return existsSync(this.#consoleFile) ? readFileSync(this.#consoleFile, 'latin1') : ''
  }

  /** The rows of a VGA text screen, which a guest with BIOS has. */
  async screen(): Promise<string> {
    const file = join(this.#sockets, 'screen')
    const register = async (index: number) => {
      await this.monitor(`o /b 0x3d4 ${index}`)
      return Number((await this.monitor('i /b 0x3d5')).split('=')[1])
    }
    // Linux scrolls by moving the address of the first cell. Each cell is a character and its color.
    const firstCell = (await register(0x0c)) * 256 + (await register(0x0d))
    await this.monitor(`pmemsave ${0xb8000 + 2 * firstCell} ${2 * 80 * 25} "${file}"`)
    const text = Buffer.from(readFileSync(file).filter((_, index) => index % 2 === 0)).toString('latin1')
    return (text.match(/.{80}/gs) ?? []).map((row) => row.trimEnd()).join('\n')
  }

  /** Polls until `check` returns a truthy value. An exception counts as "not yet". */
  async until<T>(what: string, check: () => T | Promise<T>): Promise<NonNullable<T>> {
    trace(`waiting for ${what}`)
    let last: unknown
    const attempt = async () => {
      const hadExited = this.#hasExited
      try {
        last = await check()
        if (last) return last as NonNullable<T>
      } catch (error) {
        last = error
      }
      if (hadExited) throw new Error(`the guest stopped:\n${this.process.lines.slice(-5).join('\n')}`)
      return undefined
    }
    return waitFor(attempt, { what, timeoutMs: STEP.timeoutMs * TIMEOUT_FACTOR, everyMs: POLL_INTERVAL_MS }).catch(
      (error: Error) => {
        throw new Error(`${what}: ${error.message}; last: ${last}\n${this.console.slice(-1500)}`)
      },
    )
  }

  /** Waits until Flotilla OS has applied its user data. */
  async booted(): Promise<void> {
    const [, state] = await this.until('the boot', () => /flotilla-os: ready, user data (\w+)\r?\n/.exec(this.console))
    if (state !== 'active') assert.unreachable(await this.run('journalctl -b -u flotilla-cloud-config'))
  }

  /** Runs a command through SSH. Commands share one connection, because a login takes seconds. */
  readonly ssh = async (command: string, stdin = ''): Promise<ShellResult> => {
    const options = [
      'StrictHostKeyChecking=no',
      'UserKnownHostsFile=/dev/null',
      'LogLevel=error',
      'BatchMode=yes',
      'KexAlgorithms=curve25519-sha256',
      'ServerAliveInterval=60',
      'ControlMaster=auto',
      `ControlPath=${this.#sockets}/ssh`,
      'ControlPersist=yes',
    ]
    const { destination, port } = this.#login
    const ssh = [
      'ssh',
      '-F',
      '/dev/null',
      '-p',
      `${port}`,
      '-i',
      SSH_KEY,
      ...options.flatMap((option) => ['-o', option]),
    ]
    const { code, stdout, stderr } = await runIsolated([...ssh, destination, `exec 2>&1\n${command}`], stdin)
    trace(`guest$ ${command}\n${stdout}${stderr}`)
    return { code: code ?? 1, output: stdout + stderr }
  }

  /** Runs a script as root, and returns its output. It must succeed. */
  async run(script: string, stdin = ''): Promise<string> {
    const { code, output } = await this.ssh(`sudo sh -ec '${script.replaceAll("'", "'\\''")}'`, stdin)
    assert.is(code, 0, `${script}\n${output}`)
    return output.trim()
  }

  /** The host's kubectl, through the forwarded port 6443. */
  async kubectl(args: string, stdin = ''): Promise<string> {
    const { code, stdout, stderr } = await runIsolated(
      ['bash', '-c', `exec kubectl --request-timeout=120s ${args}`],
      stdin,
    )
    if (code !== 0) throw new Error(`kubectl ${args}: ${stderr}`)
    return stdout
  }

  async get<T>(path: string): Promise<T> {
    return JSON.parse(await this.kubectl(`get --raw '${path}'`))
  }

  /** Runs a command of QEMU's human monitor. */
  async monitor(command: string): Promise<string> {
    const socket = connect(`${this.#sockets}/qmp`)
    try {
      await once(socket, 'connect')
      const request = { execute: 'human-monitor-command', arguments: { 'command-line': command }, id: 1 }
      socket.write(`{"execute":"qmp_capabilities"}\n${JSON.stringify(request)}\n`)
      for await (const line of createInterface({ input: socket })) {
        const reply = JSON.parse(line)
        if (reply.id === 1) return reply.return ?? JSON.stringify(reply.error)
      }
      return ''
    } finally {
      socket.destroy()
    }
  }

  /** The guest loses its memory, but not the writes that its disk has accepted. */
  async cutPower(): Promise<void> {
    trace('cutting the power')
    await this.monitor('quit').catch(() => undefined) // QEMU may exit before it replies
    await this.stopped()
  }

  /** Waits for QEMU to exit. With -no-reboot, it does so at a reboot or reset. */
  async stopped(): Promise<void> {
    await within(STEP.timeoutMs, this.process.exited, 'the guest to stop')
    await this.disconnect()
  }

  async disconnect(): Promise<void> {
    await runIsolated(['ssh', '-F', '/dev/null', '-S', `${this.#sockets}/ssh`, '-O', 'exit', 'guest'])
  }
}
