/**
 * Creates the pod network before the first image starts Docker on the machines of `up`. Their Docker joins that network,
 * and reads its range only when it starts, so the first pod would otherwise wait for a restart.
 */

import { isDeepStrictEqual } from 'node:util'
import { Machine, Pod, Service, Subnet } from '../../../crds/index.ts'
import { APPLIED_BACKEND } from '../../../crds/keys/network.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { choosePodRange, ROOT_NAME } from '../../../lib/domain/network/root-subnet.ts'
import { IMAGES_SUBRESOURCE } from '../../../lib/domain/server-api/namespace-images.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { AdmissionPlugin } from '../../registry/admission.ts'
import { ignoreStatus } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import type { AgentProxy } from './agent-proxy.ts'

const ROOT = { kind: Subnet as Kind, namespace: undefined, name: ROOT_NAME }
const JOIN_TIMEOUT_MS = 10_000

export function withNetworkForImages(proxy: AgentProxy, registry: Registry): AgentProxy {
  let preparing: Promise<void> | undefined
  return {
    ...proxy,
    upgrade: async (target, ...rest) => {
      if (target.subresource === IMAGES_SUBRESOURCE) {
        // An image can also be loaded without the network.
        preparing ??= prepareNetwork(registry).catch(() => undefined)
        await preparing
      }
      return proxy.upgrade(target, ...rest)
    },
  }
}

async function prepareNetwork(registry: Registry): Promise<void> {
  if (registry.feed.cache(Subnet).entries.size > 0) return
  const stored = createRelatedLookup(registry, undefined)
  const listMachines = () => stored.list(Machine) as readonly Machine[]
  const spec = { cidr: choosePodRange(listMachines(), registry.serviceRange.range) }
  const root = { apiVersion: Subnet.apiVersion, kind: Subnet.kind, metadata: { name: ROOT_NAME }, spec }
  await registry.create(Subnet, undefined, root as ApiObject)
  const { uid = '', generation } = stored.find(Subnet, ROOT_NAME)?.metadata ?? {}
  registry.plugins = [...registry.plugins, yieldToUser(registry, uid, generation)]
  // An agent publishes this after it has begun to configure Docker, for which its image sessions wait.
  const hasJoined = (machine: Machine): boolean =>
    !isMachineReady(machine) ||
    (stored.list(Subnet) as readonly Subnet[]).some(
      ({ metadata, spec }) => spec.machineName === machine.metadata.name && metadata.annotations?.[APPLIED_BACKEND],
    )
  const options = { timeoutMs: scaledTimeout(JOIN_TIMEOUT_MS), everyMs: 20, what: 'waiting for the pod network' }
  await waitFor(() => listMachines().every(hasJoined) || undefined, options)
}

/** Until the first Pod or Service, users may create the network themselves. Theirs then replaces this one. */
function yieldToUser(registry: Registry, uid: string, generation: number | undefined): AdmissionPlugin {
  // The API server has a Service of its own.
  const isUnused = (): boolean =>
    registry.feed.cache(Pod).entries.size === 0 && registry.feed.cache(Service).entries.size <= 1
  const isUnedited = (): boolean =>
    createRelatedLookup(registry, undefined).find(Subnet, ROOT_NAME)?.metadata.generation === generation
  return {
    handles: (kind, { operation, options }) => kind.key === Subnet.key && operation !== 'DELETE' && !options.dryRun,
    stamp: async (object, { previous }) => {
      const { spec } = object as Subnet
      if (spec.parent !== undefined || isDeepStrictEqual(spec, previous?.spec) || !isUnused() || !isUnedited()) return
      // `kubectl apply` edits the root. Its status would keep the former range, and the machines' leases in it.
      if (previous) object.status = undefined
      else await registry.delete(ROOT, { preconditions: { uid } }).catch(ignoreStatus(404, 409))
    },
  }
}
