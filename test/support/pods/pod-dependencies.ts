/** Remaining dependencies of the agent's pod runtime: a pod address range, and no host files. */
import { SERVICE_NETWORK } from '../network/service-network.ts'

export const POD_DEPENDENCIES = {
  network: {
    localRange: () => ({ range: '10.99.7.0/24', gateway: '10.99.7.1', mtu: 1400, dnsAddress: '10.96.0.53' }),
    services: () => SERVICE_NETWORK,
    isServiceRangeKnown: () => true,
    isRangePending: () => false,
    subscribe: () => () => true,
  },
  services: { inNamespace: async () => [] },
  room: () => ({ allocatable: { cpu: '2', memory: '4Gi' }, units: [] }),
  staticPods: { list: () => [], subscribe: () => () => true },
}
