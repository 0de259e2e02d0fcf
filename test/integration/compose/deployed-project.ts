/** A Compose project in a temporary directory, and commands that deploy it to the control plane fixture. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import type { TestServer } from '../../support/api/api-server.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { createTenant } from '../../support/auth/team.ts'
import { type CommandResult, type RunningCommand, runCommand, startCommand } from '../../support/clients/cli.ts'
import { type ProjectFiles, writeFiles, writeProject } from '../../support/compose/compose.ts'

/** By service, its keys other than the image. */
export type Services = Readonly<Record<string, object>>

export interface DeployedProject {
  readonly directory: string
  /** Replaces compose.yaml. */
  write(services: Services, topLevel?: object): void
  startApply(flags?: string): RunningCommand
  /** Resolves once the apply reports that it waits for the service. */
  startBlockedApply(service: string, flags: string): Promise<RunningCommand>
  /** These assert the exit code. */
  apply(code: number, flags?: string): Promise<CommandResult>
  delete(code: number, flags?: string): Promise<CommandResult>
  /** Runs another command in the project's namespace. */
  flotilla(line: string): Promise<CommandResult>
  list(kinds: string): Promise<Json[]>
  names(kinds: string): Promise<string[]>
  pods(service: string): Promise<Pod[]>
}

export const VOLUMES = { volumes: { data: {} } }
export const WITH_DATA = { volumes: ['data:/data'] }
export const ALL_KINDS = 'deployments,statefulsets,jobs,services,networkpolicies,secrets,pvc'
/** The status of a machine that accepts pods. */
export const READY_STATUS = {
  conditions: [
    { type: 'Ready', status: 'True', reason: 'Ready', message: '', lastTransitionTime: new Date().toISOString() },
  ],
  allocatable: { pods: '100', memory: '1Gi' },
}

const words = (line: string): string[] => line.split(' ').filter((word) => word !== '')

/** Simulated pods do not crash by themselves, so `--wait` need not watch them. A later `--min-ready` still applies. */
const withoutHold = (flags: string): string => (words(flags).includes('--wait') ? `--min-ready 0 ${flags}` : flags)

const namespaceOf = (name: string): string => name.replaceAll('_', '-')

/** Its commands run as a tenant of its namespace. Prefer it, unless the test is about the Namespace itself. */
export async function createTenantProject(
  fleet: TestServer,
  name: string,
  files: ProjectFiles = {},
): Promise<DeployedProject> {
  const { kubeconfig } = await createTenant(fleet, namespaceOf(name))
  return createProject({ ...fleet, kubeconfig }, name, files)
}

/** Its commands run with the fleet's kubeconfig, so an apply creates the namespace. */
export function createProject(fleet: TestServer, name: string, files: ProjectFiles = {}): DeployedProject {
  const directory = writeProject(name, files)
  const file = join(directory, 'compose.yaml')
  const namespace = namespaceOf(name)
  const start = (verb: string, flags = ''): RunningCommand =>
    startCommand([verb, '-f', file, '--timeout', '30s', ...words(withoutHold(flags))], fleet)
  const expect = async (code: number, command: RunningCommand): Promise<CommandResult> => {
    const result = await command.ended
    assert.is(result.code, code, result.stdout + result.stderr)
    return result
  }
  const flotilla = (line: string) =>
    runCommand(line.startsWith('compose ') ? words(line) : [...words(line), '-n', namespace], fleet)
  const list = async (kinds: string): Promise<Json[]> =>
    JSON.parse((await flotilla(`get ${kinds} -o json`)).stdout).items
  return {
    directory,
    write: (services, topLevel = {}) => {
      const entries = Object.entries(services).map(([service, keys]) => [service, { image: 'busybox:1', ...keys }])
      writeFiles(directory, { 'compose.yaml': JSON.stringify({ services: Object.fromEntries(entries), ...topLevel }) })
    },
    startApply: (flags) => start('apply', flags),
    startBlockedApply: async (service, flags) => {
      const command = start('apply', flags)
      await command.waitForOutput(new RegExp(`waiting for ${service} to`), { timeoutMs: 20_000 })
      return command
    },
    apply: (code, flags) => expect(code, start('apply', flags)),
    delete: (code, flags) => expect(code, start('delete', flags)),
    flotilla,
    list,
    names: async (kinds) => (await list(kinds)).map(({ kind, metadata }) => `${kind}/${metadata.name}`).toSorted(),
    pods: async (service) =>
      (await fleet.admin.list(Pod, { namespace, labelSelector: `app.kubernetes.io/name=${service}` })).items.slice(),
  }
}

export function isPodOf(namespace: string, service: string): (pod: Pod) => boolean {
  return ({ metadata }) => metadata.namespace === namespace && metadata.labels?.['app.kubernetes.io/name'] === service
}

/** Pods with this image never start. */
export const BROKEN_IMAGE = 'broken:1'

export function hasBrokenImage({ spec }: Pod): boolean {
  return spec.containers[0]?.image === BROKEN_IMAGE
}
