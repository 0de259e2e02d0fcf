/** The API from which commands learn the fleet's servers and keep their kubeconfig current. */

/** GET returns a `ClientConfig` to any authenticated user. */
export const CLIENT_CONFIG_PATH = '/flotilla.dev/client-config'

export interface FleetServer {
  /** Its host name. */
  readonly name: string
  /** Its advertised address, as `https://HOST:PORT`. */
  readonly url: string
}

export interface FleetServers {
  /** Changes with every restore, so it distinguishes fleets that share a CA. Empty without etcd. */
  readonly fleetID: string
  /** The running servers. Empty without etcd. */
  readonly servers: readonly FleetServer[]
  /** False while a server is down, in which case an unlisted server may still belong to the fleet. */
  readonly isComplete: boolean
}

export interface ClientConfig extends FleetServers {
  /** The responding server. `externalAddress` is that of its interface with the default route. */
  readonly self?: (FleetServer & { readonly externalAddress?: string | undefined }) | undefined
  /** False if the server cannot reach a quorum of its store. */
  readonly isReady: boolean
}
