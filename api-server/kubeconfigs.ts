/** The kubeconfigs that a server writes: the administrator's and the controllers'. */
import { join } from 'node:path'
import type { Logger } from 'pino'
import { CONTROLLERS_USER } from '../crds/access/identity.ts'
import { EndpointSlice } from '../crds/index.ts'
import { limiter } from '../lib/async/limiter.ts'
import type { FleetServers } from '../lib/client/client-config.ts'
import { renderKubeconfig } from '../lib/client/kubeconfig.ts'
import { DONE, type Result } from '../lib/controller/controller.ts'
import { sameJson } from '../lib/encoding/same-json.ts'
import { writeDurable } from '../lib/os/durable-file.ts'
import type { ClientConfigService } from './client-config.ts'
import type { Pki } from './pki/files.ts'
import { SERVER_SLICES_PREFIX } from './reconcilers/server-endpoints.ts'
import { startReconciler } from './registry/reconciler.ts'
import type { Registry } from './registry/registry.ts'
import type { Cleanup } from './running-registry.ts'

interface Deps {
  readonly dataDir: string
  readonly registry: Registry
  readonly pki: Pki
  readonly clientConfig: ClientConfigService
  readonly log: Logger
}

/** Keeps the admin and controller credentials on disk current. Returns the path of the admin kubeconfig. */
export async function maintainCredentials(deps: Deps, server: string, cleanups: Cleanup[]): Promise<string> {
  const { dataDir, registry, pki, clientConfig, log } = deps
  const path = join(dataDir, 'kubeconfig')
  const serialize = limiter(1)
  let written: FleetServers | undefined
  const write = (): Promise<void> =>
    serialize(async () => {
      const fleet = clientConfig.listServers()
      await writeDurable(path, await adminKubeconfig(pki, server, fleet), 0o600)
      written = fleet
    })
  const reconcile = async (): Promise<Result> => {
    if (!sameJson(written?.servers, clientConfig.listServers().servers)) await write()
    return DONE
  }
  await write()
  cleanups.push(pki.startRenewal(write, log))
  cleanups.push(pki.startRenewal(() => controllersPair(pki), log))
  const watch = registry.feed.cache(EndpointSlice)
  cleanups.push(startReconciler({ name: 'admin-kubeconfig', log, watch, keyPrefix: SERVER_SLICES_PREFIX, reconcile }))
  return path
}

async function adminKubeconfig(pki: Pki, server: string, fleet: FleetServers): Promise<string> {
  const { certificate, key } = await pki.adminCredentials()
  const text = renderKubeconfig({ server, caCertificate: pki.caCertificate, certificate, key, user: 'admin' })
  if (fleet.servers.length === 0) return text
  const { withServerContexts } = await import('../lib/client/server-contexts.ts')
  return withServerContexts(text, { fleet })
}

function controllersPair(pki: Pki): Promise<unknown> {
  return pki.storedClient('controllers', { commonName: CONTROLLERS_USER })
}

/** References the certificate files, so that long-running controllers pick up renewals. */
export async function controllersKubeconfig(pki: Pki, dataDir: string, server: string): Promise<string> {
  await controllersPair(pki)
  const file = (name: string) => join(dataDir, 'pki', name)
  const files = { caFile: file('ca.crt'), certificateFile: file('controllers.crt'), keyFile: file('controllers.key') }
  return renderKubeconfig({ server, user: CONTROLLERS_USER, ...files })
}
