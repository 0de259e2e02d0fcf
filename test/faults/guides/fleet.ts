/** The fleet that the guides assume: three hosts from `machine init`, a workstation, and the README's site. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { commandsBelow, createManualRunner, type ManualRunner, type Shell } from '../../support/clients/manual.ts'
import { startUserDocker, USER_DOCKER_REQUIREMENTS, type UserDocker } from '../../support/compose/compose.ts'
import type { SshHosts } from '../machine-add/hosts.ts'
import { NEEDS, type PowerFleet, startPowerFleet } from '../power/fleet.ts'

export const GUIDE_REQUIREMENTS = [...NEEDS, 'kubectl', ...USER_DOCKER_REQUIREMENTS] as const
export const SERVERS = ['host1', 'host2', 'host3']

/** The commands of the README whose results a cloned fleet already has. */
const INSTALLATION = /^(?:npm run package$|flotilla machine init )/
/** Commands that a reader would repeat until the fleet has caught up. None of them writes. */
const RETRIED = /^(?:curl \S+ \S+$|flotilla (?:machine list|why|status)\b)/
const RUNNER_OPTIONS = { retried: RETRIED, timeoutMs: 60_000 }

export interface ReadmeFleet extends AsyncDisposable {
  readonly hosts: SshHosts
  /** The workstation's Docker. */
  readonly docker: UserDocker
  /** The address of the test's own host on the hosts' network. */
  readonly gateway: string
  address(host: string): string
  createHost(name: string): Promise<void>
  /** Runs a page's commands after the README's `export`. `values` replace its examples. */
  createRunner(values?: ReadonlyMap<string, string>, shells?: Readonly<Record<string, Shell>>): Promise<ManualRunner>
  /** Runs the commands with the prompt `admin$` as the administrator, and the others as the namespace's tenant. */
  createTenantRunner(namespace: string, values?: ReadonlyMap<string, string>): Promise<ManualRunner>
  /** Runs a command of the test itself on the workstation, and returns its output. Rejects if it fails. */
  run(command: string): Promise<string>
  /** Stands in for DNS: `curl` connects to this host for every name, and trusts the CA if one is given. */
  pointCurlAt(host: string, ca?: string): void
}

/** Logs each command with its output, because the fleet is gone when someone reads a failure. */
export function logged(shell: Shell): Shell {
  return async (command) => {
    const result = await shell(command)
    console.log(`${new Date().toISOString()} $ ${command.split('\n').at(-1)}\n${result.output}`)
    return result
  }
}

async function setUp(installed: PowerFleet, docker: UserDocker): Promise<ReadmeFleet> {
  const { hosts } = installed
  const { directory } = hosts
  // The README must provide the command and the kubeconfig.
  rmSync(join(directory, 'tools/flotilla'))
  const environment = `unset KUBECONFIG; export HOME=$PWD DOCKER_HOST=${docker.env.DOCKER_HOST}; set -o pipefail`
  const workstation = logged((command) => hosts.workstation(`${environment}\n${command}`))
  const readme = commandsBelow('../README.md', 'On your own hosts')
  const profile = readme.filter(({ text }) => text.startsWith('export '))
  const admin: Shell = (command) => workstation([...profile.map(({ text }) => text), command].join('\n'))
  const run = async (command: string): Promise<string> => {
    const { code, output } = await admin(command)
    if (code !== 0) await admin('flotilla status; flotilla status --since 15m; kubectl get pods -A -o wide')
    assert.is(code, 0, `${command}\n${output}`)
    return output.trim()
  }
  const createTenant = async (namespace: string): Promise<void> => {
    await run(`kubectl label --overwrite namespace ${namespace} pod-security.kubernetes.io/enforce=baseline`)
    await run(`flotilla user create ${namespace} --role edit -n ${namespace} >${namespace}.kubeconfig`)
  }
  const address = (host: string): string => hosts.machine(host).address

  const afterInstallation = readme.filter(({ text }) => !INSTALLATION.test(text))
  await createManualRunner({ '': workstation }, new Map())(afterInstallation)
  return {
    hosts,
    docker,
    gateway: hosts.gateway('host1'),
    address,
    createHost: (name) => installed.createHost(name),
    async createRunner(values = new Map(), shells = {}) {
      const runner = createManualRunner({ '': workstation, ...shells }, values, RUNNER_OPTIONS)
      await runner(profile)
      return runner
    },
    async createTenantRunner(namespace, values = new Map()) {
      let creation: Promise<void> | undefined
      const tenant: Shell = async (command) => {
        // The guide's first command creates the namespace.
        creation ??= createTenant(namespace)
        await creation
        return admin(`export KUBECONFIG=$PWD/${namespace}.kubeconfig\n${command}`)
      }
      return createManualRunner({ '': tenant, admin }, values, RUNNER_OPTIONS)
    },
    run,
    pointCurlAt(host, ca) {
      const settings = [`connect-to = "::${address(host)}:"`, 'max-time = 30']
      if (ca !== undefined) {
        writeFileSync(join(directory, 'root.crt'), ca)
        settings.push('cacert = root.crt')
      }
      writeFileSync(join(directory, '.curlrc'), `${settings.join('\n')}\n`)
    },
    async [Symbol.asyncDispose]() {
      await docker[Symbol.asyncDispose]()
      await installed[Symbol.asyncDispose]()
    },
  }
}

/** The file must call `preparePowerFleet` first. */
export async function startReadmeFleet(): Promise<ReadmeFleet> {
  const installed = await startPowerFleet()
  let docker: UserDocker | undefined
  try {
    docker = await startUserDocker()
    return await setUp(installed, docker)
  } catch (error) {
    await docker?.[Symbol.asyncDispose]()
    await installed[Symbol.asyncDispose]()
    throw error
  }
}
