/** The fleet-wide objects that a server's cloud-config creates. Existing objects are never changed. */
import { isDeepStrictEqual } from 'node:util'
import { isApiError } from '../../lib/client/api-error.ts'
import { UPDATE_POLICIES } from '../../lib/client/resources.ts'
import { callRoute, createObject, listObjects, type Route } from '../../lib/domain/operations/client/objects.ts'
import type { DaemonSettings } from '../../node-agent/cloud-config/daemon-settings.ts'
import type { Api } from '../cli/client/api.ts'
import type { CommandContext } from '../cli/client/session.ts'

const NETWORK_KEY = '/v2/keys/coreos.com/network/config'
const READ_NETWORK: Route<{ readonly node?: { readonly value?: string } }> = { method: 'GET', path: NETWORK_KEY }
const WRITE_NETWORK: Route<unknown> = { method: 'PUT', path: NETWORK_KEY }
const DEFAULT_NETWORK = '{"Network": "10.244.0.0/16"}'

export async function createFleetDefaults(api: Api, settings: DaemonSettings, session: CommandContext): Promise<void> {
  const { reboots: { strategy, window } = {}, channel, network, needsNetwork } = settings
  const spec = { ...(strategy && { strategy }), ...(window && { windows: [window] }), ...(channel && { channel }) }
  if (Object.keys(spec).length > 0) await createDefaultPolicy(api, spec, session)
  if (network || needsNetwork) await createNetwork(api, network, session)
}

/** Warns about the settings that only a server could have applied. A machine can turn off its own reboots. */
export function warnAboutFleetDefaults({ reboots, channel, network }: DaemonSettings, { note }: CommandContext): void {
  const ignored = Object.entries({
    'the reboot strategy': reboots?.strategy && reboots.strategy !== 'off',
    'the reboot window': reboots?.window,
    'the update server': channel,
    'the network': network,
  }).flatMap(([what, isGiven]) => (isGiven ? [what] : []))
  if (ignored.length > 0)
    note(`warning: this host is not a server, so the fleet's own settings apply to ${ignored.join(', ')}`)
}

async function createDefaultPolicy(api: Api, spec: object, { print, note, signal }: CommandContext): Promise<void> {
  const { items } = await listObjects(api, UPDATE_POLICIES, { signal })
  if (items.length > 0) {
    if (!items.some((policy) => contains(policy.spec, spec)))
      note('warning: the fleet already has a different UpdatePolicy, which is kept: see "flotilla get updatepolicies"')
    return
  }
  if (await isCreated(createObject(api, UPDATE_POLICIES, { metadata: { name: 'default' }, spec }, { signal })))
    await print('updatepolicy/default: created for all machines')
}

/** Ignores the fields that the server defaulted. */
function contains(actual: unknown, wanted: unknown): boolean {
  if (typeof wanted !== 'object' || wanted === null) return isDeepStrictEqual(actual, wanted)
  return Object.entries(wanted).every(([key, value]) => contains((actual as Record<string, unknown>)?.[key], value))
}

/** Writes through the etcd v2 API, which understands flannel's configuration format. */
async function createNetwork(api: Api, given: string | undefined, session: CommandContext): Promise<void> {
  const { print, note, signal } = session
  const query = { value: given ?? DEFAULT_NETWORK, prevExist: 'false' }
  if (await isCreated(callRoute(api, WRITE_NETWORK, { query, signal }))) return print('fleet network: created')
  if (given === undefined) return
  const { node } = await callRoute(api, READ_NETWORK, { signal })
  const rangeOf = (text = '') => /"network"\s*:\s*"([^"]+)"/i.exec(text)?.[1]
  if (rangeOf(node?.value) !== rangeOf(given))
    note(
      `warning: the fleet already has the network ${rangeOf(node?.value)}, which is kept: see "flotilla get subnets"`,
    )
}

/** False if the object exists. Servers that boot with the same file race to create it. */
async function isCreated(request: Promise<unknown>): Promise<boolean> {
  try {
    await request
    return true
  } catch (error) {
    if (isApiError(error, 409) || isApiError(error, 412)) return false
    throw error
  }
}
