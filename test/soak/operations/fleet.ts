/** The hosts of the operations test, and the workstation from which the operator reaches them. */
import { appendFileSync, copyFileSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import { openSshHosts, type SshHosts } from '../../faults/machine-add/hosts.ts'
import { PowerFleet } from '../../faults/power/fleet.ts'
import { installPrograms } from '../../support/availability/workloads.ts'
import type { ShellResult } from '../../support/clients/manual.ts'
import type { UserDocker } from '../../support/compose/compose.ts'
import { runProcess } from '../../support/processes/process.ts'
import { readProc } from '../processes.ts'
import { PORTS, type SubjectName } from './applications.ts'
import { formatTime, type Span } from './evidence.ts'

export type Role = 'server' | 'machine'

const PACKAGES = [
  ...['docker.io', 'nftables', 'conntrack', 'haproxy', 'wireguard-tools', 'wireguard-go'],
  ...['restic', 'rsync', 'attr', 'sqlite3'],
]
/** `apply --atomic` may wait five minutes for a change and five for its revert. An upgrade takes 90 s for each host. */
const COMMAND_LIMIT_S = 660
export const KILLED = 137

export class Fleet {
  readonly hosts: SshHosts
  /** The same hosts, for the fixtures of the fault tests. */
  readonly power: PowerFleet
  /** The workstation's. */
  readonly docker: UserDocker
  /** The hosts that have joined, and are neither removed nor lost. */
  readonly members = new Map<string, Role>()
  /** The members to which clients send requests, like the addresses in a DNS record. */
  readonly published = new Set<string>()
  readonly lost: string[] = []
  readonly #logs: string
  #hostCount = 0

  private constructor(hosts: SshHosts, docker: UserDocker, logs: string) {
    this.hosts = hosts
    this.power = new PowerFleet(hosts)
    this.docker = docker
    this.#logs = logs
  }

  /** `product` is the directory of `copyProduct`. Commands and journals are logged in `directory`. */
  static async open(directory: string, product: string, docker: UserDocker): Promise<Fleet> {
    const logs = join(directory, 'logs')
    mkdirSync(logs)
    return new Fleet(await openSshHosts(PACKAGES, product, { fileSystem: 'ext4' }), docker, logs)
  }

  async close(): Promise<void> {
    await Promise.all(this.hosts.lab.machines().map(({ name }) => this.#saveJournal(name)))
    await this.hosts[Symbol.asyncDispose]()
  }

  /** Runs a command on the workstation, in a shell that reads no startup files. With `killAfterS`, kills it then. */
  async shell(command: string, killAfterS?: number): Promise<ShellResult & Span> {
    const { directory } = this.hosts
    const limit = killAfterS === undefined ? ['--kill-after=5', COMMAND_LIMIT_S] : ['--signal=KILL', killAfterS]
    const argv = ['timeout', ...limit.map(String), 'bash', '--norc', '-o', 'pipefail', '-c', `exec 2>&1; ${command}`]
    const env = {
      ...this.docker.env,
      BASH_ENV: undefined,
      PATH: `${directory}/tools:${process.env.PATH}`,
      KUBECONFIG: join(directory, 'fleet.kubeconfig'),
    }
    const fromMs = Date.now()
    const { code, stdout } = await runProcess(argv, { cwd: directory, env, timeoutMs: 2 * COMMAND_LIMIT_S * 1_000 })
    const result = { code: code ?? KILLED, output: stdout, fromMs, toMs: Date.now() }
    const heading = `${formatTime(fromMs)} to ${formatTime(result.toMs)}, exit code ${result.code}: ${command}`
    appendFileSync(join(this.#logs, 'commands.log'), `${heading}\n${stdout}\n`)
    return result
  }

  /** Returns the output of a command that must succeed. */
  async read(command: string): Promise<string> {
    const { code, output } = await this.shell(command)
    if (code !== 0) throw new Error(`"${command}" exited with ${code}: ${output.trim()}`)
    return output.trim()
  }

  /** Writes a file on the workstation, and returns its name. */
  write(name: string, content: string): string {
    writeFileSync(join(this.hosts.directory, name), content)
    return name
  }

  /** A path on a running host, as the test sees it. */
  pathOn(host: string, path: string): string {
    return join(`/proc/${this.hosts.machine(host).pid()}/root`, path)
  }

  /** Boots a Debian host with sshd and the programs of the Units, and returns its name. */
  async createHost(): Promise<string> {
    this.#hostCount += 1
    const name = `host${this.#hostCount}`
    await this.hosts.create(name)
    // It may have the address of a destroyed host, whose MAC address the workstation would use for another minute.
    await runOrThrow('ip', ['neighbor', 'flush', 'to', this.hosts.machine(name).address])
    copyFileSync(join(this.hosts.directory, 'host.tar'), this.pathOn(name, 'root/host.tar'))
    // Without the fixture's agent.env, the host gets the lease of the fleet.
    await this.hosts.on(name, 'rm /etc/flotilla/agent.env && tar -C / -xf host.tar && apt-get -qq install sqlite3')
    await installPrograms((script) => this.hosts.on(name, script))
    // A power cut must not lose the test's own files.
    await this.hosts.disk(name).flush()
    return name
  }

  /** Cuts the host's power, and erases its disk. */
  async destroyHost(name: string): Promise<void> {
    this.published.delete(name)
    this.members.delete(name)
    await this.#saveJournal(name)
    await this.hosts.destroy(name)
  }

  withRole(role: Role): string[] {
    return [...this.members.keys()].filter((name) => this.members.get(name) === role)
  }

  /** The application's server processes on a host, from its process table. A host that is off has none. */
  processesOf(application: SubjectName, host: string): string[] {
    const pid = this.hosts.machine(host).pid()
    if (pid === undefined) return []
    const pattern = new RegExp(`(?:serve\\.sh|server\\.pl)\\0${PORTS[application]}\\0`)
    const entries = listDirectory(this.pathOn(host, 'proc')).filter((entry) => /^\d+$/.test(entry))
    return entries.filter((entry) => pattern.test(readProc(pid, `root/proc/${entry}/cmdline`)))
  }

  hostsOf(application: SubjectName): string[] {
    return [...this.members.keys()].filter((host) => this.processesOf(application, host).length > 0)
  }

  readFile(host: string, path: string): string {
    return readFileSync(this.pathOn(host, path), 'utf8')
  }

  /** A host that is off loses its journal. */
  async #saveJournal(name: string): Promise<void> {
    const save = async (): Promise<void> => {
      await this.hosts.on(name, 'journalctl --merge --output=short-precise >journal.log')
      copyFileSync(this.pathOn(name, 'root/journal.log'), join(this.#logs, `${name}.log`))
    }
    await save().catch((error: unknown) => writeFileSync(join(this.#logs, `${name}.log`), String(error)))
  }
}

/** Empty if the host has just stopped. */
function listDirectory(path: string): string[] {
  try {
    return readdirSync(path)
  } catch {
    return []
  }
}
