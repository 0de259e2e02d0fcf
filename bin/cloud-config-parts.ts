/** What a cloud-config says of etcd, fleet, flannel and locksmith, done with the parts of Flotilla: join, label, agree on what all share. */
import { existsSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join as joinPath } from 'node:path'
import { Machine } from '../crds/machine.ts'
import { UpdatePolicy } from '../crds/update-policy.ts'
import { isApiError } from '../lib/api-error.ts'
import { collectionPath, objectPath } from '../lib/client.ts'
import { run, waitFor } from '../lib/command.ts'
import { scaledTimeout } from '../lib/timeouts.ts'
import { labelsOfReboots, type Parts, type Reboots } from '../node-agent/cloud-config/parts.ts'
import { type Api, openApi } from './client/api.ts'
import { loadKubeconfig } from './client/kubeconfig.ts'
import { CONFIG_DIR } from './flags.ts'
import { installAgent, installServer, type Surroundings } from './install.ts'
import { type Invitation, isInvitationUrl, readInvitation } from './invitation.ts'
import { join } from './join.ts'
import { machineNameFor, machineNameOfHost } from './machine-name.ts'

/** The machine itself is as it should be; its fleet did not answer, or did not admit it. */
export class FleetAwayError extends Error {}

/** Data of a server, and what a machine has once it joined. */
const ADMINISTRATOR = '/var/lib/flotilla/kubeconfig'
const MEMBER = joinPath(CONFIG_DIR, 'kubeconfig')
const SERVER_TIMEOUT_MS = 60_000

/** Why no machine can join with it; undefined where one can, as far as its text tells. */
export function discoveryFault(url: string): string | undefined {
  const make = 'write the URL that "flotilla token create --url" prints'
  if (!isInvitationUrl(url)) return `this discovery URL admits no machine to a fleet: ${make}`
  try {
    readInvitation({ server: url })
    return undefined
  } catch (error) {
    return `${(error as Error).message}: ${make}`
  }
}

/** Does what is not done yet. Rejects with a FleetAwayError where a server is needed and does not help. */
export async function applyParts(parts: Parts, session: Surroundings): Promise<void> {
  try {
    await joinFleet(parts, session)
    const isServers = await hasServer(session.signal)
    if (isServers) await agreeWithFleet(parts, session)
    const labels = { ...parts.labels, ...(parts.reboots && !isServers ? labelsOfReboots(parts.reboots) : {}) }
    if (existsSync(MEMBER)) await labelMachine(labels, session)
    else if (Object.keys(labels).length > 0)
      await session.say('this host belongs to no fleet, so it has no labels yet: apply this again once it has joined')
  } catch (cause) {
    if (session.signal.aborted) throw cause
    throw new FleetAwayError((cause as Error).message, { cause })
  }
}

/** Of this host: one that has just been started is waited for. */
async function hasServer(signal: AbortSignal): Promise<boolean> {
  const { stdout } = await run('systemctl', ['is-active', 'flotilla-server.service'], { signal })
  if (!/^(?:active|activating)$/m.test(stdout)) return false
  const what = 'the server of this host'
  await waitFor(() => existsSync(ADMINISTRATOR) || undefined, {
    timeoutMs: scaledTimeout(SERVER_TIMEOUT_MS),
    what,
    signal,
  })
  return true
}

async function joinFleet({ discovery, name, address, interface: named }: Parts, session: Surroundings): Promise<void> {
  const own = address ?? (named === undefined ? undefined : addressOf(named))
  const settings = new Map(own === undefined ? [] : [['FLOTILLA_ADDRESS', own]])
  const invitation = discovery === undefined ? undefined : readInvitation({ server: discovery })
  if (invitation?.asServer) return joinAsServer(invitation, name, session)
  if (invitation === undefined && (settings.size === 0 || !existsSync(MEMBER))) return
  // A member keeps its name, whatever the host is called by now: under another one it would have to be admitted anew.
  const present = existsSync(MEMBER) ? machineNameFor(loadKubeconfig(MEMBER)) : undefined
  const quiet = { ...session, say: sayingNews(session) }
  const fleet = invitation && { invitation, name: present ?? (name && machineNameOfHost(name)) }
  await installAgent(settings, quiet, fleet)
}

/** Once: what admits it counts for an hour. */
async function joinAsServer(invitation: Invitation, name: string | undefined, session: Surroundings): Promise<void> {
  if (existsSync(ADMINISTRATOR)) return
  const { kubeconfig } = await join(invitation, { name, configDir: CONFIG_DIR }, session.say, session.signal)
  await installServer(new Map(Object.entries({ FLOTILLA_STORE: 'etcd', FLOTILLA_JOIN: kubeconfig })), session)
}

/** Applied again, a cloud-config has nothing to tell. */
function sayingNews({ say }: Surroundings): Surroundings['say'] {
  let isNews = false
  return async (text) => {
    if (text.endsWith(': runs already')) return
    isNews ||= !text.startsWith('ready: ')
    if (isNews) await say(text)
  }
}

function addressOf(name: string): string {
  const found = networkInterfaces()[name]?.find(({ internal }) => !internal)
  if (found === undefined) throw new Error(`the interface ${name} has no address on this host`)
  return found.address
}

async function labelMachine(labels: Readonly<Record<string, string>>, { say, signal }: Surroundings): Promise<void> {
  if (Object.keys(labels).length === 0) return
  await withApi(MEMBER, async (api) => {
    const path = objectPath(Machine, machineNameFor(loadKubeconfig(MEMBER)))
    const { metadata } = (await api.request('GET', path, { signal })).value as Machine
    const missing = Object.entries(labels).filter(([key, value]) => metadata.labels?.[key] !== value)
    if (missing.length === 0) return
    const body = { metadata: { labels: Object.fromEntries(missing) } }
    await api.request('PATCH', path, { body, contentType: 'application/merge-patch+json', signal })
    await say(`labels of this machine: ${missing.map(([key, value]) => `${key}=${value}`).join(', ')}`)
  })
}

async function withApi<T>(kubeconfig: string, work: (api: Api) => Promise<T>): Promise<T> {
  const api = openApi({ kubeconfig }, {})
  return work(api).finally(() => api.close())
}

/** What all machines share is made where there is none: what people have decided since stays. */
async function agreeWithFleet({ reboots, network }: Parts, { say, signal }: Surroundings): Promise<void> {
  if (!reboots && !network) return
  await withApi(ADMINISTRATOR, async (api) => {
    if (reboots && (await makePolicy(api, reboots, signal))) await say('updatepolicy/default: made, for all machines')
    if (network && (await makeNetwork(api, network, signal))) await say('network of the fleet: made')
  })
}

async function makePolicy(api: Api, { strategy, window }: Reboots, signal: AbortSignal): Promise<boolean> {
  const path = collectionPath(UpdatePolicy)
  const { items } = (await api.request('GET', path, { signal })).value as { items: readonly unknown[] }
  if (items.length > 0) return false
  const spec = { ...(strategy && { strategy }), ...(window && { windows: [window] }) }
  const body = { apiVersion: UpdatePolicy.apiVersion, kind: UpdatePolicy.kind, metadata: { name: 'default' }, spec }
  await api.request('POST', path, { body, signal })
  return true
}

/** Through the door of old clients, which reads what flannel was configured with. */
async function makeNetwork(api: Api, value: string, signal: AbortSignal): Promise<boolean> {
  try {
    await api.request('PUT', '/v2/keys/coreos.com/network/config', { query: { value, prevExist: 'false' }, signal })
    return true
  } catch (error) {
    if (isApiError(error, 412)) return false
    throw error
  }
}
