/** `ingresses/NAME/check`: every proxy connects to the endpoints of an Ingress, and reports the result. */
import type { ProbeResult } from '../diagnosis/report.ts'

export const CHECK_SUBRESOURCE = 'check'

export interface EndpointCheck extends Omit<ProbeResult, 'machine'> {
  /** The Service's name. */
  readonly service: string
}

/** An agent's response at `/ingresses/UID/check`. */
export interface AgentRouteCheck {
  /** The generation of the Ingress that HAProxy has loaded, if any. */
  readonly generation?: number | undefined
  /** Of many endpoints, a sample that begins with those known to fail. */
  readonly endpoints: readonly EndpointCheck[]
}

export interface ProxyCheck {
  readonly machine: string
  /**
   * `Checked`: the proxy has loaded the Ingress, and `endpoints` has the results. `Loading`: it has not yet.
   * `NotServing`: the machine reports that its proxy cannot serve clients. `NoResponse`: the agent did not respond.
   * `Unavailable`: the machine is not ready or is isolated. `Unsupported`: its agent is too old for the check.
   */
  readonly state: 'Checked' | 'Loading' | 'NotServing' | 'NoResponse' | 'Unavailable' | 'Unsupported'
  /** The reason of the machine's IngressReady condition. */
  readonly reason?: string | undefined
  readonly endpoints: readonly EndpointCheck[]
}

export interface RouteCheck {
  /** One for each machine that is not excluded from the Ingress. */
  readonly proxies: readonly ProxyCheck[]
}
