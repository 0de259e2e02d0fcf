/**
 * A client for tests to kill: `watch-holder.ts KUBECONFIG PATH COUNT` opens watches, reports it and keeps them open.
 */
import { loadEndpoint, openWatches } from './idle-clients.ts'

const [kubeconfig = '', path = '', count = '1'] = process.argv.slice(2)
await openWatches(loadEndpoint(kubeconfig), path, Number(count))
console.log('holding')
