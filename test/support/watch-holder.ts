/**
 * A client for tests to kill: `watch-holder.ts KUBECONFIG PATH COUNT` opens watches, reports it and keeps them open.
 */
import { endpointOf, openWatches } from './idle-clients.ts'

const [kubeconfig = '', path = '', count = '1'] = process.argv.slice(2)
await openWatches(endpointOf(kubeconfig), path, Number(count))
console.log('holding')
