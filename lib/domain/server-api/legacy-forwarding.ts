/** How an agent forwards the requests of legacy clients to an API server. */

/** Names the API that the client addressed: `etcd-v2` or `fleet-v1`. */
export const FORWARDED_API_HEADER = 'x-flotilla-door'
/** Present if the client used `ROOT_ETCD_SOCKET`. Agents of every release drop `x-flotilla-*` headers of clients. */
export const ROOT_CLIENT_HEADER = 'x-flotilla-root-client'
/** Serves etcd v2 to root on each machine, even while legacy clients are denied. */
export const ROOT_ETCD_SOCKET = '/run/flotilla-etcd.sock'
