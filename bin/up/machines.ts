/** Registers the machines of `up` with its API server, and waits until they are Ready. */
import { isDeepStrictEqual } from 'node:util'
import type { ApiServer } from '../../api-server/main.ts'
import { objectOf } from '../../api-server/registry/entry.ts'
import { StatusError } from '../../api-server/registry/errors.ts'
import type { Registry } from '../../api-server/registry/registry.ts'
import { MACHINES_GROUP, machineUser } from '../../crds/access/identity.ts'
import { Machine } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { renderKubeconfig } from '../../lib/client/kubeconfig.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'

export interface MachineIdentity {
  readonly kubeconfig: string
  readonly certificate: string
  readonly key: string
  readonly ca: string
}

interface MachineFiles {
  readonly certificateFile: string
  readonly keyFile: string
  readonly caFile?: string
}

/**
 * Registers a machine before its agent connects: issues its certificate and records the key hash in the Machine.
 * `server` is the API server URL as the machine sees it, and `address` is the agent's. The kubeconfig refers to
 * `files`, or embeds the credentials.
 */
export async function machineIdentity(
  { pki, registry }: ApiServer,
  name: string,
  server: string,
  address: string,
  files?: MachineFiles,
): Promise<MachineIdentity> {
  const user = machineUser(name)
  const { certificate, key, keyHash } = await pki.storedClient(`machine-${name}`, {
    commonName: user,
    organizations: [MACHINES_GROUP],
    dnsNames: [`machine-${name}`],
    ipAddresses: [address],
  })
  await registerMachine(registry, name, keyHash)
  const ca = pki.caCertificate
  const held = { caCertificate: ca, ...(files ?? { certificate, key }) }
  const kubeconfig = renderKubeconfig({ server, user, tlsServerName: 'flotilla', ...held })
  return { kubeconfig, certificate, key, ca }
}

async function registerMachine(registry: ApiServer['registry'], name: string, keyHash: string): Promise<void> {
  const place = { kind: Machine as Kind, namespace: undefined, name }
  await registry
    .create(Machine, undefined, { apiVersion: Machine.apiVersion, kind: 'Machine', metadata: { name } })
    .catch((error: unknown) => {
      if (!(error instanceof StatusError && error.status.code === 409)) throw error
    })
  await registry.update(place, (machine) => withKeyHash(machine, keyHash), 'status')
}

function withKeyHash(machine: ApiObject, keyHash: string): ApiObject {
  const status = (machine.status ?? {}) as { keyHashes?: string[] }
  return isDeepStrictEqual(status.keyHashes, [keyHash])
    ? machine
    : { ...machine, status: { ...status, keyHashes: [keyHash] } }
}

const READY_TIMEOUT_MS = 60_000

/** Waits for the machines to be Ready. On timeout or abort, rejects with the names of those that are not. */
export function waitForMachinesReady(registry: Registry, names: readonly string[], signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const poll = () => {
      if (missing(registry, names).length > 0) return
      release()
      resolve()
    }
    const giveUp = () => {
      release()
      reject(
        new Error(
          `machines did not become Ready: ${missing(registry, names).join(', ')}; run "kubectl describe machines" for details`,
        ),
      )
    }
    const cancel = registry.feed.cache(Machine).watchers.add({ deliver: () => void setImmediate(poll) }, undefined)
    const timer = setTimeout(giveUp, scaledTimeout(READY_TIMEOUT_MS))
    signal.addEventListener('abort', giveUp, { once: true })
    const release = () => {
      cancel()
      clearTimeout(timer)
      signal.removeEventListener('abort', giveUp)
    }
    poll()
  })
}

function missing(registry: Registry, names: readonly string[]): string[] {
  return names.filter((name) => {
    const entry = registry.find({ kind: Machine, namespace: undefined, name })
    // biome-ignore lint/plugin: reads the server's registry, which is untyped
    return !isMachineReady(entry && (objectOf(entry) as unknown as Machine))
  })
}
