/** Hosts on their own loopback addresses, each running `flotilla bootstrap` and the server command that it prints. */
import { randomInt } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { removeTree, tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import { type Exit, type RunningProcess, startProcess } from './process.ts'
import { BUNDLE, flotilla } from './product.ts'

const TIMEOUT_MS = 120_000
const PROGRAM = [process.execPath, BUNDLE]
const LEGACY_PORTS = ['--legacy-listen', '127.0.0.1:0', '--fleet-listen', '127.0.0.1:0']

export interface BootstrapHost {
  readonly address: string
  readonly dataDir: string
  readonly configDir: string
  /** The output of the latest `flotilla bootstrap`. */
  readonly lines: readonly string[]
  boot(url: string, name?: string): Promise<void>
  printed(pattern: RegExp): Promise<RegExpExecArray>
  exited(): Promise<Exit>
  /** Kills all processes of the host, as a power cut would. */
  crash(): Promise<void>
  /** Kills the processes and erases the disk. */
  reinstall(): Promise<void>
}

export interface BootstrapHosts extends AsyncDisposable {
  readonly all: readonly BootstrapHost[]
  at(index: number): BootstrapHost
}

export function createBootstrapHosts(count: number): BootstrapHosts {
  const network = `127.${randomInt(1, 255)}.${randomInt(1, 255)}`
  const all = Array.from({ length: count }, (_, index) => createHost(`${network}.${index + 1}`, `host-${index + 1}`))
  return {
    all,
    at: (index) => all[index] ?? (assert.unreachable(`there is no host ${index}`) as never),
    [Symbol.asyncDispose]: async () => void (await Promise.all(all.map((host) => host.crash()))),
  }
}

function createHost(address: string, defaultName: string): BootstrapHost {
  const [dataDir, configDir] = [tempDir(), tempDir()]
  let bootstrap: RunningProcess | undefined
  let server: Promise<RunningProcess> | undefined
  let lines: readonly string[] = []
  let serverArguments: string[] | undefined
  const running = () => bootstrap ?? (assert.unreachable(`${address} has not booted`) as never)
  const startServer = () => {
    if (serverArguments) server ??= startProcess([...PROGRAM, ...serverArguments, ...LEGACY_PORTS])
  }
  return {
    address,
    dataDir,
    configDir,
    get lines() {
      return lines
    },
    async boot(url, name = defaultName) {
      const flags = ['--listen', address, '--name', name, '--data-dir', dataDir, '--config-dir', configDir]
      const started = await startProcess([...PROGRAM, 'bootstrap', url, '--no-start', ...flags])
      bootstrap = started
      lines = started.lines
      startServer() // like an enabled service
      const onCommand = ([, command = '']: RegExpExecArray) => {
        serverArguments = command.split(' ')
        if (bootstrap === started) startServer()
      }
      started
        .waitForLine(/^next: flotilla (server .+)$/, { timeoutMs: 10 * TIMEOUT_MS })
        .then(onCommand, () => undefined)
    },
    printed: (pattern) => running().waitForLine(pattern, { timeoutMs: TIMEOUT_MS }),
    exited: () => running().exited,
    async crash() {
      const processes = [bootstrap, server]
      ;[bootstrap, server] = [undefined, undefined]
      await Promise.all(processes.map(async (one) => (await one)?.stop('SIGKILL')))
    },
    async reinstall() {
      await this.crash()
      serverArguments = undefined
      for (const directory of [dataDir, configDir]) removeTree(directory)
    },
  }
}

/** Runs `flotilla token create --bootstrap`, with no kubeconfig. */
export async function createBootstrapUrl(...flags: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await flotilla(['token', 'create', '--bootstrap', ...flags], { kubeconfig: '/none' })
  assert.is(code, 0, stderr)
  return stdout.trim()
}

export const peersFlag = (hosts: readonly BootstrapHost[]) => ['--peers', hosts.map(({ address }) => address).join()]

export const hasCaKey = ({ dataDir }: BootstrapHost): boolean => existsSync(join(dataDir, 'pki/ca.key'))

/** Runs a command as the administrator on a server, and returns its output. */
export async function administer({ dataDir }: BootstrapHost, ...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await flotilla(args, { kubeconfig: join(dataDir, 'kubeconfig') })
  assert.is(code, 0, stdout + stderr)
  return stdout
}

/** Waits until `hosts` are the machines of one fleet with one CA and `size` healthy servers, and returns the servers. */
export async function expectOneFleet(hosts: readonly BootstrapHost[], size: number): Promise<BootstrapHost[]> {
  await Promise.all(hosts.map((host) => host.printed(/^ready: /)))
  const servers = hosts.filter(hasCaKey)
  assert.is(servers.length, size, 'hosts that have the CA key')
  const caKeys = servers.map(({ dataDir }) => readFileSync(join(dataDir, 'pki/ca.key'), 'utf8'))
  assert.is(new Set(caKeys).size, 1, 'different CA keys')
  const first = servers[0] as BootstrapHost
  const isComplete = async () => {
    const members = JSON.parse(await administer(first, 'cluster', 'members', '-o', 'json'))
    const machines = JSON.parse(await administer(first, 'get', 'machines', '-o', 'json')).items
    const healthy = members.filter(({ answers }: { answers: boolean }) => answers)
    assert.equal([members.length, healthy.length, machines.length], [size, size, hosts.length])
    return true
  }
  await until(isComplete, { what: 'the etcd members and the machines', timeoutMs: TIMEOUT_MS })
  return servers
}
