/** Runs a command under each built-in role, and checks the outcome in the audit log. */
import { randomUUID } from 'node:crypto'
import * as assert from 'uvu/assert'
import type { AuditRecord } from '../../../api-server/audit/record.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { MEMBERS_PATH } from '../../../lib/domain/server-api/control-plane.ts'
import { createTenant, createUser, type TestUser } from '../auth/team.ts'
import { runCommand } from '../clients/cli.ts'
import { listOf, manifest } from '../objects/workload-objects.ts'
import { until } from '../until.ts'

export const NAMESPACE = 'shop'
const ROLES = ['view', 'edit', 'admin', 'cluster-admin'] as const
type Role = (typeof ROLES)[number]

/** A command line, objects to apply, a function, or a command line that each user runs. */
export type Step =
  | string
  | readonly object[]
  | ((admin: ApiClient, expand: (text: string) => string) => Promise<unknown>)
  | { readonly everyUser: string }

/** In command lines and objects, `{n}` is a number that is new for each preparation, and `{NAME}` is a variable. */
export interface Row {
  readonly command: string
  readonly stdin?: string
  /** The smallest role that succeeds. `tenant` is `edit`, which suffices in the namespace. */
  readonly needs: Role | 'tenant'
  /** Runs with the shared kubeconfig before each run that is to succeed. */
  readonly prepare?: readonly Step[]
  /** The arguments of `get` for an object whose spec and annotations must not depend on the user. */
  readonly result?: string
  /** For a command that also succeeds if it finds nothing to do. */
  readonly prints?: RegExp
  /** A resource that the command writes, by design, only if the user may. */
  readonly optionalResource?: string
}

export interface Outcome {
  readonly code: number | null
  readonly output: string
}

export interface TableFleet {
  readonly kubeconfig: string
  readonly admin: ApiClient
  readonly variables: Readonly<Record<string, string>>
  readAuditLog(): Promise<string>
  /** Runs the command of a row. By default, that happens in this process. */
  readonly run?: (command: string, kubeconfig: string, role: Role) => Promise<Outcome>
}

interface Member extends TestUser {
  readonly role: Role
  readonly isFleetWide: boolean
}

const REFERENCE_USER = 'fleet-cluster-admin'
const TIMESTAMP = /\d{4}-\d\d-\d\dT[\d:.]{8,18}Z/g
const NAMES_PERMISSION = /cannot \w+ (?:resource|path) "|lack these permissions:\s+\w|requires the fleet-wide role/

export class RoleTable {
  readonly #fleet: TableFleet
  readonly #members: Member[] = []
  #round = 0
  #auditOffset = 0

  constructor(fleet: TableFleet) {
    this.#fleet = fleet
  }

  async createUsers(): Promise<void> {
    await createTenant(this.#fleet, NAMESPACE)
    for (const role of ROLES.toReversed()) {
      const fleetWide = await createUser(this.#fleet, `fleet-${role}`, { role })
      this.#members.push({ ...fleetWide, role, isFleetWide: true })
      if (role === 'cluster-admin') continue
      const local = await createUser(this.#fleet, `${NAMESPACE}-${role}`, { role, namespace: NAMESPACE })
      this.#members.push({ ...local, role, isFleetWide: false })
    }
  }

  async check(row: Row): Promise<void> {
    const allowed = this.#members.filter((member) => isAllowed(member, row))
    const refused = this.#members.filter((member) => !allowed.includes(member))
    const problems: string[] = []
    const results = new Map<string, string>()

    await this.#prepare(row.prepare)
    for (const member of refused) {
      const { code, output } = await this.#run(row, member)
      if (code === 0 || !NAMES_PERMISSION.test(output))
        problems.push(`${member.name} was not refused a named permission, exit code ${code}: ${output}`)
    }
    for (const [index, member] of allowed.entries()) {
      if (index > 0) await this.#prepare(row.prepare)
      const { code, output } = await this.#run(row, member)
      if (code !== 0 || row.prints?.test(output) === false) problems.push(`${member.name} failed: ${output}`)
      else if (row.result) results.set(member.name, await this.#readResult(row.result))
    }

    const records = await this.#readNewRecords()
    for (const { name } of refused) {
      const writes = describeWrites(records, name)
      if (writes !== '') problems.push(`${name} wrote without the required role: ${writes}`)
    }
    const compared = records.filter(({ resource = '' }) => resource !== row.optionalResource)
    const effectOf = (user: string): string => `${describeWrites(compared, user)} ${results.get(user) ?? ''}`
    for (const { name } of allowed)
      if (effectOf(name) !== effectOf(REFERENCE_USER))
        problems.push(`${name} caused [${effectOf(name)}] instead of [${effectOf(REFERENCE_USER)}]`)
    assert.ok(problems.length === 0, problems.join('\n'))
  }

  async #prepare(steps: readonly Step[] = []): Promise<void> {
    this.#round++
    for (const step of steps) {
      if (typeof step === 'function') await step(this.#fleet.admin, (text) => this.#expand(text))
      else if (typeof step === 'string') await this.#administer(step)
      else if ('everyUser' in step)
        await Promise.all(this.#members.map(({ kubeconfig }) => this.#runHere(step.everyUser, kubeconfig)))
      else await this.#administer('apply -f -', listOf(step))
    }
  }

  #expand(text: string): string {
    const variables: Record<string, string> = { ...this.#fleet.variables, n: `n${this.#round}` }
    return text.replace(/\{(\w+)\}/g, (placeholder, name: string) => variables[name] ?? placeholder)
  }

  async #run({ command, stdin }: Row, { kubeconfig, role }: Member): Promise<Outcome> {
    return this.#fleet.run?.(this.#expand(command), kubeconfig, role) ?? this.#runHere(command, kubeconfig, stdin)
  }

  async #runHere(command: string, kubeconfig: string, stdin = ''): Promise<Outcome> {
    const options = { kubeconfig, stdin: this.#expand(stdin), env: { PATH: process.env.PATH ?? '' } }
    const { code, stdout, stderr } = await runCommand(this.#expand(command).split(' '), options)
    return { code, output: stdout + stderr }
  }

  async #administer(command: string, stdin?: string): Promise<string> {
    const { code, output } = await this.#runHere(command, this.#fleet.kubeconfig, stdin)
    assert.is(code, 0, `${command}: ${output}`)
    return output
  }

  async #readResult(object: string): Promise<string> {
    const { metadata, spec } = JSON.parse(await this.#administer(`get ${object} -o json`))
    const text = JSON.stringify([metadata.annotations, spec])
    return text.replaceAll(this.#expand('{n}'), '{n}').replace(TIMESTAMP, '{time}')
  }

  /** The log is written in the background, so this waits for the record of a write of its own. */
  async #readNewRecords(): Promise<AuditRecord[]> {
    const marker = randomUUID()
    await this.#administer('apply -f -', listOf([manifest('v1', 'ConfigMap', marker, {})]))
    const readWithMarker = async (): Promise<string | undefined> => {
      const text = await this.#fleet.readAuditLog()
      return text.includes(marker) ? text : undefined
    }
    const log = await until(readWithMarker, { what: 'the audit log' })
    const end = log.lastIndexOf('\n', log.indexOf(marker)) + 1
    const lines = log.slice(this.#auditOffset, end).split('\n').slice(0, -1)
    this.#auditOffset = end
    return lines.map((line) => JSON.parse(line))
  }
}

function isAllowed({ role, isFleetWide }: Member, { needs }: Row): boolean {
  if (needs === 'tenant') return role !== 'view'
  return isFleetWide && ROLES.indexOf(role) >= ROLES.indexOf(needs)
}

/** Omits the names of the objects, some of which are generated. */
function describeWrites(records: readonly AuditRecord[], name: string): string {
  const writes = records.filter(({ user, dryRun, code = 0 }) => user === name && !dryRun && code < 300)
  const texts = writes.map(({ verb, path, resource, subresource, namespace }) =>
    [verb, path?.startsWith(MEMBERS_PATH) ? MEMBERS_PATH : path, resource, subresource, namespace]
      .filter(Boolean)
      .join(' '),
  )
  return [...new Set(texts)].sort().join(', ')
}
