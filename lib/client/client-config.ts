/** The API from which commands learn the fleet's servers and keep their kubeconfig current. */

/** GET returns a `ClientConfig` to any authenticated user. */
export const CLIENT_CONFIG_PATH = '/flotilla.dev/client-config'
/** POST returns a `RenewedCertificate` for the client certificate of the connection. */
export const RENEWAL_PATH = `${CLIENT_CONFIG_PATH}/certificate`

export const COMMAND_USER_AGENT = 'flotilla-cli'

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

export interface RespondingServer extends FleetServer {
  /** The address of its interface with the default route. */
  readonly externalAddress?: string | undefined
  /** The name of the member that it manages. */
  readonly etcdMember?: string | undefined
}

export interface ServerView extends FleetServers {
  readonly self?: RespondingServer | undefined
  /** False if the server cannot reach a quorum of its store. */
  readonly isReady: boolean
}

export interface CredentialStatus {
  /** The server's CA bundle in PEM format. */
  readonly caCertificate: string
  /** Whether the caller should renew its certificate, and is allowed to. */
  readonly isRenewalDue: boolean
  /** Set if the caller's certificate is about to expire. */
  readonly warning?: string | undefined
}

export interface ClientConfig extends ServerView, CredentialStatus {
  /** The Flotilla release of the responding server. */
  readonly serverVersion?: string
}

export interface RenewedCertificate {
  /** In PEM format. */
  readonly certificate: string
}
