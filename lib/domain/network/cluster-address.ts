/** The port and names of the `kubernetes` Service. Each machine relays its address to an API server. */
export const CLUSTER_PORT = 443
export const CLUSTER_NAMES: readonly string[] = [
  ...['kubernetes', 'kubernetes.default', 'kubernetes.default.svc'],
  'kubernetes.default.svc.cluster.local',
]
