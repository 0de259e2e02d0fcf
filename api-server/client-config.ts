/** Describes the fleet's servers to clients. */
import { hostname } from 'node:os'
import type { FleetServers, ServerView } from '../lib/client/client-config.ts'
import { findExternalAddress } from '../lib/os/external-address.ts'
import { withDeadline } from '../lib/time/deadline.ts'
import type { ClientConfigSource } from './http/routes/client-config.ts'
import type { ControlPlane } from './http/routes/control-plane.ts'
import { listPublishedServers } from './reconcilers/endpoint-reconciler.ts'
import type { Registry } from './registry/registry.ts'

interface Deps {
  readonly registry: Registry
  readonly fleetID: string | undefined
  readonly controlPlane: ControlPlane | undefined
}

/** Not scaled by the lease, which clients do not know. They still use a slow server if no other is ready. */
const STORE_TIMEOUT_MS = 2_000

export class ClientConfigService implements ClientConfigSource {
  readonly #deps: Deps
  #self: ServerView['self']

  constructor(deps: Deps) {
    this.#deps = deps
  }

  /** `address` is the announced `HOST:PORT`, which is known only once the server listens. */
  setIdentity(address: string, etcdMember: string | undefined): void {
    this.#self = { name: hostname(), url: `https://${address}`, externalAddress: findExternalAddress(), etcdMember }
  }

  listServers(): FleetServers {
    const { registry, controlPlane, fleetID = '' } = this.#deps
    const servers = fleetID === '' ? [] : listPublishedServers(registry)
    return { fleetID, servers, isComplete: servers.length >= (controlPlane?.countVoters() ?? 0) }
  }

  async describe(): Promise<ServerView> {
    const { registry } = this.#deps
    const isReady = await withDeadline(undefined, STORE_TIMEOUT_MS, () => registry.cacheSync.ensure()).then(
      () => true,
      () => false,
    )
    const fleet = this.listServers()
    // A removed server responds for a few more seconds. A kubeconfig that dropped it now would keep its address as the
    // main one, mistaking it for a load balancer.
    const isUnlisted = fleet.servers.length > 0 && !fleet.servers.some(({ url }) => url === this.#self?.url)
    return { ...fleet, isComplete: fleet.isComplete && !isUnlisted, self: this.#self, isReady }
  }
}
