/** Protects the managed etcd when a client removes or deletes the Machine of a server. */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { Machine } from '../../crds/index.ts'
import { activeRequest } from '../../lib/domain/machines/drain-request.ts'
import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import {
  checkServerRemoval,
  describeLostTolerance,
  displayName,
  findHostedMembers,
  isVoter,
} from '../../lib/domain/server-api/membership.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import type { AdmissionPlugin, AdmissionRequest } from '../registry/admission.ts'
import { StatusError } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { listStored } from './visible-objects.ts'

export interface MemberSource {
  members(): Promise<{ readonly members: readonly MemberReport[] }>
}

const PROBE_TIMEOUT_MS = 5_000

/** `etcd` is undefined unless the servers manage it. */
export function serverMachineAdmission(registry: Registry, etcd: MemberSource | undefined): AdmissionPlugin {
  if (etcd === undefined) return { handles: () => false }
  const check = async (name: string, removedId: string | undefined, request: AdmissionRequest): Promise<void> => {
    const members = await readMembers(etcd, request)
    const machines = listStored<Machine>(registry, Machine)
    const removed = members.find(({ id }) => id === removedId)
    const refusal = removed && checkServerRemoval(members, removed, machines)
    // After a 403, the CLI of release 0.4.0 would repeat the request without the member.
    if (refusal) throw new StatusError(409, 'Conflict', `${name} is a server, and was not removed: ${refusal}`, {})
    const warning = removed ? describeLostTolerance(members, removed) : describeStayingMember(name, members, machines)
    if (warning) request.warn(warning)
  }
  return {
    handles: (kind, { options }) => kind.key === Machine.key && options.author?.user !== CONTROLLERS_USER,
    validate: async (object, request) => {
      const drain = activeRequest(object as Machine)
      const before = request.previous && activeRequest(request.previous as Machine)
      if (drain?.remove && (!before?.remove || drain.etcdMember !== before.etcdMember))
        await check(object.metadata.name, drain.etcdMember, request)
    },
    validateDelete: ({ metadata }, request) => check(metadata.name, undefined, request),
  }
}

/** A failure only causes a warning, because the quorum is checked again when the member is removed. */
async function readMembers(etcd: MemberSource, { warn }: AdmissionRequest): Promise<readonly MemberReport[]> {
  try {
    const { members } = await withDeadline(undefined, scaledTimeout(PROBE_TIMEOUT_MS), () => etcd.members())
    return members
  } catch (error) {
    warn(`cannot check whether the machine is a server: ${errorMessage(error)}; run "flotilla etcd status"`)
    return []
  }
}

function describeStayingMember(
  name: string,
  members: readonly MemberReport[],
  machines: readonly Machine[],
): string | undefined {
  const machine = machines.find(({ metadata }) => metadata.name === name)
  const [member] = machine ? findHostedMembers(machine, members, machines) : []
  if (member === undefined) return undefined
  if (!members.some((other) => other !== member && isVoter(other)))
    return `the fleet's only server keeps running on the host of ${name}; erasing it destroys the fleet`
  return `the host of ${name} stays an etcd member; before you erase it, a fleet-wide admin must run "flotilla etcd remove ${displayName(member)}"`
}
