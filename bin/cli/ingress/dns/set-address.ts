/** `flotilla ingress dns set-address`: sets the annotation with a machine's public address. The server validates it. */
import { PUBLIC_ADDRESS } from '../../../../crds/keys/ingress.ts'
import { publicAddressOf } from '../../../../crds/machine/public-address.ts'
import { isPublicAddress } from '../../../../crds/subnet/ipv4-range.ts'
import { MACHINES } from '../../../../lib/client/resources.ts'
import { requireFeature } from '../../../../lib/domain/operations/client/fleet-info.ts'
import { patchObject } from '../../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../../client/session.ts'

export async function setAddress(session: Session, name: string, written: string): Promise<void> {
  const { api, out, signal } = session
  await requireFeature(session, 'DNSNames')
  const body = { metadata: { annotations: { [PUBLIC_ADDRESS]: written === 'none' ? null : written } } }
  const machine = await patchObject(api, MACHINES, name, { body, signal })
  const address = publicAddressOf(machine)
  if (address === undefined) return await out.line(`${name} has no IPv4 address to publish.`)
  await out.line(`The address to publish for ${name} is ${address}.`)
  if (!isPublicAddress(address)) out.warn(`${address} is private, so only names that were added with --private use it`)
}
