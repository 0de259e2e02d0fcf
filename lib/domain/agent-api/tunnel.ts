/** The upgrade request with which an API server asks an agent for a TCP connection to a workload on its machine. */

export const TUNNEL_PATH = '/tunnel'
export const TUNNEL_PROTOCOL = 'tcp.flotilla.dev'

/** It contains no address: the agent looks that up itself, so no API object can direct a tunnel to another host. */
export interface TunnelTarget {
  readonly port: number
  /** Absent for a port of the machine itself. Without `uid`, any pod of that name matches. */
  readonly pod?: { readonly namespace: string; readonly name: string; readonly uid?: string | undefined }
  /** The port is a unit's, which may listen only on the loopback address. */
  readonly isUnit?: boolean
}

export function tunnelQuery({ port, pod, isUnit }: TunnelTarget): URLSearchParams {
  return new URLSearchParams({
    port: String(port),
    ...(pod ? { namespace: pod.namespace, pod: pod.name } : { machine: isUnit ? 'unit' : 'pod' }),
    ...(pod?.uid && { uid: pod.uid }),
  })
}

/** Returns undefined for an invalid query. */
export function parseTunnelQuery(query: URLSearchParams): TunnelTarget | undefined {
  const port = Number(query.get('port'))
  if (!Number.isInteger(port) || port < 1 || port > 65_535) return undefined
  const [namespace, name] = [query.get('namespace'), query.get('pod')]
  if (namespace && name) return { port, pod: { namespace, name, uid: query.get('uid') ?? undefined } }
  return query.has('machine') ? { port, isUnit: query.get('machine') === 'unit' } : undefined
}
