/** `flotilla ingress exclude` and `include`: choose the machines that run the proxy, and wait for their agents. */

import { IGNORE_FIREWALL_ANNOTATION, INGRESS_EXCLUDE_LABEL, TAKE_PORTS_ANNOTATION } from '../../../crds/keys/ingress.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { INGRESS_READY } from '../../../lib/domain/ingress/class.ts'
import { FIREWALL_BLOCKED, INGRESS_EXCLUDED } from '../../../lib/domain/ingress/machines.ts'
import { isHandledByBuiltInController, planIngresses } from '../../../lib/domain/ingress/plan.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { readRouting } from './objects.ts'

export interface MachineOptions {
  readonly timeout: string
  readonly ignoreFirewall?: boolean
}

interface Change {
  /** A merge patch, in which null removes a key. */
  readonly metadata: object
  /** Undefined once the agent has applied the change. */
  readonly findProblem: (machine: Readonly<Machine>) => string | undefined
  readonly result: string
}

export async function excludeMachines(
  session: Session,
  names: readonly string[],
  options: MachineOptions,
): Promise<number> {
  return await applyChange(session, names, options, {
    metadata: { labels: { [INGRESS_EXCLUDE_LABEL]: 'true' } },
    findProblem: ({ status }) =>
      findCondition(status?.conditions, INGRESS_EXCLUDED)
        ? undefined
        : 'its agent has not confirmed the exclusion; an agent of version 0.3.0 or older needs "flotilla upgrade"',
    result: 'is excluded from the Ingress; remove its address from the DNS records of your sites',
  })
}

export async function includeMachines(
  session: Session,
  names: readonly string[],
  options: MachineOptions,
): Promise<number> {
  const annotations = {
    [TAKE_PORTS_ANNOTATION]: new Date().toISOString(),
    [IGNORE_FIREWALL_ANNOTATION]: options.ignoreFirewall ? 'true' : null,
  }
  const metadata = { labels: { [INGRESS_EXCLUDE_LABEL]: null }, annotations }
  const change = (await hasIngress(session))
    ? { findProblem: findProxyProblem, result: 'serves the Ingress' }
    : { findProblem: () => undefined, result: 'is included; its proxy starts with the first Ingress' }
  return await applyChange(session, names, options, { metadata, ...change })
}

async function hasIngress(session: Session): Promise<boolean> {
  const { ingresses, classes } = await readRouting(session)
  return [...planIngresses(ingresses, classes).verdicts.values()].some(isHandledByBuiltInController)
}

function findProxyProblem({ status }: Readonly<Machine>): string | undefined {
  const condition = findCondition(status?.conditions, INGRESS_READY)
  if (condition === undefined) return 'its proxy has not started yet'
  return condition.status === 'True' && condition.reason !== FIREWALL_BLOCKED ? undefined : condition.message
}

/** Resolves with the exit code. */
async function applyChange(
  session: Session,
  names: readonly string[],
  { timeout }: MachineOptions,
  change: Change,
): Promise<number> {
  const { api, out, signal } = session
  const deadlineMs = performance.now() + parseTimeoutMs(timeout)
  await requirePermissions(
    session,
    names.map((name) => permissionFor('patch', MACHINES, { name })),
  )
  // A misspelled name changes nothing.
  for (const name of names) await readObject(api, MACHINES, name, { signal })
  for (const name of names) await patchObject(api, MACHINES, name, { body: { metadata: change.metadata }, signal })

  let code = 0
  for (const name of names) {
    const { problem } = await waitForAgent(session, name, change, deadlineMs - performance.now())
    if (problem === undefined) {
      await out.line(`${name} ${change.result}.`)
    } else {
      out.note(printable(`error: ${name}: ${problem}`))
      code = 1
    }
  }
  return code
}

/** Resolves without a problem once the agent has applied the change. A machine that is not ready is not awaited. */
function waitForAgent(
  session: Session,
  name: string,
  { findProblem }: Change,
  timeoutMs: number,
): Promise<{ readonly problem: string | undefined }> {
  const { api, signal } = session
  return follow(session, {
    subject: `machine ${name}`,
    read: () => readObject(api, MACHINES, name, { signal }),
    check: (machine) => {
      if (!isMachineReady(machine)) return { problem: 'it is not ready; the change takes effect when it returns' }
      const problem = findProblem(machine)
      return problem === undefined ? { problem } : undefined
    },
    timeoutMs,
    onTimeout: (machine) => ({ problem: findProblem(machine) }),
  })
}
