/** Dynamic DNS updates (RFC 2136), signed with TSIG (RFC 8945). */
import { createHmac, randomInt } from 'node:crypto'
import * as dnsPacket from 'dns-packet'
import type { TsigKey } from '../../../lib/acme/credentials.ts'
import { isInDomain, type Zone } from '../../../lib/acme/zones.ts'
import { exchange, query, type Response, uint16 } from './exchange.ts'
import { type Provider, TTL_SECONDS } from './provider.ts'

const OPCODE_UPDATE = 5 << 11
const TYPE = { TXT: 16, TSIG: 250 }
const CLASS = { IN: 1, NONE: 254, ANY: 255 }
const FUDGE_SECONDS = 300
const TSIG_ERRORS: Readonly<Record<number, string>> = {
  16: 'BADSIG; check the secret of the TSIG key',
  17: 'BADKEY; check the name and algorithm of the TSIG key, and that it may update the zone',
  18: 'BADTIME; check the clocks',
}

export async function openRfc2136(
  { name: domain, server }: Zone,
  key: TsigKey,
  signal: AbortSignal,
): Promise<Provider> {
  // The configured name may be a subdomain of the zone.
  const { answers = [], authorities = [] } = await query(server, domain, 'SOA', signal)
  const soa = [...answers, ...authorities].find(({ type }) => type === 'SOA')?.name.toLowerCase()
  const zone = soa && isInDomain(domain, soa) ? soa : domain
  const update = async (name: string, value: string, recordClass: number, ttl: number): Promise<void> => {
    const header = { id: randomInt(0x1_0000), flags: OPCODE_UPDATE, questions: [{ name: zone, type: 'SOA' as const }] }
    // dns-packet cannot encode the class NONE, which deletes a single record.
    const record = [encodeName(name), uint16(TYPE.TXT, recordClass, 0, ttl, value.length + 1), encodeString(value)]
    const message = Buffer.concat([dnsPacket.encode(header), ...record])
    message.writeUInt16BE(1, 8) // the number of updates
    const response = await exchange(server, sign(message, key, Date.now()), signal)
    if (response.rcode !== 'NOERROR')
      throw new Error(`the DNS server ${server} refused to update ${name}: ${describeRefusal(response)}`)
  }
  const listed = (await query(server, zone, 'NS', signal)).answers ?? []
  return {
    add: (name, value) => update(name, value, CLASS.IN, TTL_SECONDS),
    remove: (name, value) => update(name, value, CLASS.NONE, 0),
    nameservers: [server, ...listed.flatMap((answer) => (answer.type === 'NS' ? answer.data : []))],
  }
}

function sign(message: Buffer, { name, algorithm, secret }: TsigKey, nowMs: number): Buffer {
  const time = Buffer.alloc(6)
  time.writeUIntBE(Math.floor(nowMs / 1_000), 0, 6)
  const fields = Buffer.concat([encodeName(algorithm), time, uint16(FUDGE_SECONDS)])
  const [classAndTtl, noError] = [uint16(CLASS.ANY, 0, 0), uint16(0, 0)]
  const covered = Buffer.concat([message, encodeName(name), classAndTtl, fields, noError])
  const mac = createHmac(algorithm.replace('hmac-', ''), secret).update(covered).digest()
  const data = Buffer.concat([fields, uint16(mac.length), mac, message.subarray(0, 2), noError])
  const signed = Buffer.concat([message, encodeName(name), uint16(TYPE.TSIG), classAndTtl, uint16(data.length), data])
  signed.writeUInt16BE(1, 10) // the number of additional records
  return signed
}

function describeRefusal({ rcode, additionals = [] }: Response): string {
  const { data } = (additionals.find(({ type }) => type === 'TSIG') ?? {}) as { data?: Buffer }
  // The algorithm's name, the time and the fudge precede the MAC's length; the MAC and the ID precede the error.
  const macAt = (data?.indexOf(0) ?? 0) + 9
  const error = data?.readUInt16BE(macAt + 4 + data.readUInt16BE(macAt)) ?? 0
  return TSIG_ERRORS[error] ?? `${rcode}; check that it is the zone's primary and that the key may update TXT records`
}

const encodeString = (text: string): Buffer => Buffer.from([text.length, ...Buffer.from(text)])
const encodeName = (name: string): Buffer => Buffer.concat([...name.split('.').filter(Boolean), ''].map(encodeString))
