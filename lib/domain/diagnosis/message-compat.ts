/**
 * Facts that stored conditions and Events carry only in their message. Released agents and controllers write one reason
 * for several causes, and their objects outlive an upgrade, so these wordings are a compatibility contract.
 *
 * A new cause gets a reason or a field, not an entry here.
 */

/** Why an agent reports a unit as Refused. */
export type Refusal =
  | { readonly cause: 'NameConflict' | 'MissingDependency'; readonly unit: string }
  | { readonly cause: 'Masked' | 'DiskFull' | 'ShadowedByFile' | 'NotVerified' | 'InvalidContent' }

/** Reads a Unit's Active condition, which node-agent/units writes. */
export function parseRefusal(message: string): Refusal {
  const older = /belongs to the older Unit (\S+)/.exec(message)?.[1]
  if (older) return { cause: 'NameConflict', unit: older }
  const dependency = /^Unit (\S+) not found here/.exec(message)?.[1]
  if (dependency) return { cause: 'MissingDependency', unit: dependency }
  if (message.includes(' masked')) return { cause: 'Masked' }
  if (message.includes('cannot keep a copy')) return { cause: 'DiskFull' }
  if (message.includes('outranks any link')) return { cause: 'ShadowedByFile' }
  if (message.includes('could not be verified')) return { cause: 'NotVerified' }
  return { cause: 'InvalidContent' }
}

/** Reads a Unit's ContentUnderstood condition. */
export function parseIgnoredSettings(message: string): string[] {
  return message.split('; ')
}

/** Reads a Scheduled condition, such as `0 of 2 machines are available: m1: not ready (X); m2: tainted Y`. */
export function parseSchedulingFailure(message: string): { headline: string; rejections: string[] } {
  const [, headline = message, details] = /^(\d+ of \d+ machines [^:]*): (.*)$/s.exec(message) ?? []
  return { headline, rejections: details?.split('; ') ?? [] }
}

/** Whether a Pod was found unschedulable in a fleet without machines. Kubernetes has one reason for all causes. */
export function reportsNoMachines(message: string): boolean {
  return message.startsWith('0 of 0 ')
}

/** A machine that a Scheduled condition rejects as not ready. */
export function findUnreadyMachine(message: string): string | undefined {
  return /[a-z0-9][-a-z0-9.]{0,252}(?=: not ready)/.exec(message)?.[0]
}

/** Whether a Scheduled condition names one of the machines. */
export function mentionsAnyMachine(message: string, machines: readonly string[]): boolean {
  if (machines.length === 0) return false
  const words = new Set(message.split(/[ ,:;]/))
  return machines.some((machine) => words.has(machine))
}

/** Reads a Machine's Drained condition, whose message comes from controllers/drain/budget.ts. */
export function isHeldByBudget(message: string): boolean {
  return message.includes('disruption budget')
}

/** A Machine's NetworkReady message without the leading `has SUBNET; `. */
export function parseNetworkProblem(message: string): string {
  return message.replace(/^has [^;]*; /, '')
}

export const NO_USAGE = 'no ready replica has reported'

/** Reads an autoscaler's condition (controllers/autoscaler/recommend.ts). Kubernetes has one reason for both causes. */
export function parseMetricFailure(message: string): 'NoUsage' | 'MissingRequest' | undefined {
  if (message.includes(NO_USAGE)) return 'NoUsage'
  return message.includes('missing request') ? 'MissingRequest' : undefined
}

/** Whether a Pod's Event is about a probe that restarts the container. Kubernetes has one reason for all probes. */
export function isRestartingProbeFailure(message: string): boolean {
  return /^(?:Liveness|Startup) probe/.test(message)
}

/** Reads the stored error of an ACME attempt, which controllers/acme/order.ts writes. */
export function isChallengeFailure(message: string): boolean {
  return message.includes('could not validate')
}

/** Whether the message of a halted UpdatePolicy lists the machine among its failures. */
export function listsFailedMachine(message: string, machine: string): boolean {
  return ` ${message}`.includes(` ${machine}: `)
}

/** The server that wrote a Machine's reachability condition. A condition has no field for its author. */
export function findReportingServer(message: string): string | undefined {
  return /^server (\S+) /.exec(message)?.[1]
}
