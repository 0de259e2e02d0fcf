/** Dynamic DNS updates (RFC 2136), signed with TSIG (RFC 8945). */
import { createHmac, randomInt } from 'node:crypto'
import * as dnsPacket from 'dns-packet'
import type { TsigKey } from '../acme/credentials.ts'
import { isInDomain } from '../acme/zones.ts'
import { exchange, query, type Response, uint16 } from './exchange.ts'
import {
  DEFAULT_TTL_SECONDS,
  type DnsRecord,
  delegationError,
  type ListedRecord,
  listPossibleZones,
  type Provider,
  type ProviderAddress,
  type RecordType,
  type Update,
} from './provider.ts'

const OPCODE_UPDATE = 5 << 11
const TYPE = { A: 1, CNAME: 5, TXT: 16, AAAA: 28, TSIG: 250 }
const CLASS = { IN: 1, NONE: 254, ANY: 255 }
/** No host has this address, so removing it tests a key's permissions without changing the zone. */
const UNUSED_ADDRESS = '0.0.0.255'
const FUDGE_SECONDS = 300
const BADKEY = 17
const TSIG_ERRORS: Readonly<Record<number, string>> = {
  16: 'BADSIG; check the secret of the TSIG key',
  18: 'BADTIME; check the clocks',
}

interface Primary {
  readonly server: string
  readonly zone: string
  readonly key: TsigKey
  readonly signal: AbortSignal
}

export async function openRfc2136(address: ProviderAddress, key: TsigKey, signal: AbortSignal): Promise<Provider> {
  const { server } = address
  const zone = await findZone(address, signal)
  const primary: Primary = { server, zone, key, signal }
  const listed = (await query(server, zone, 'NS', signal)).answers ?? []
  return {
    zone,
    nameservers: [server, ...listed.flatMap((answer) => (answer.type === 'NS' ? answer.data : []))],
    list: (name, type) => listRecords(primary, name, type),
    update: (update) => updateRecords(primary, update),
    checkAccess: async (name) => {
      await querySigned(primary, name, 'SOA')
      await updateRecords(primary, { remove: [{ name, type: 'A', value: UNUSED_ADDRESS }] })
    },
  }
}

/** Falls back to the given name, because a server that refuses unsigned queries may still accept updates. */
async function findZone({ name: domain, server }: ProviderAddress, signal: AbortSignal): Promise<string> {
  for (const name of listPossibleZones(domain)) {
    const zone = readZone(await query(server, name, 'SOA', signal), name)
    if (zone !== undefined) return zone
  }
  return domain
}

/** The zone of the name, if the response shows it. After a CNAME, the SOA record is that of the target. */
function readZone({ answers = [], authorities = [] }: Response, name: string): string | undefined {
  if (answers.some(({ type }) => type === 'CNAME')) return undefined
  const zone = [...answers, ...authorities].find(({ type }) => type === 'SOA')?.name.toLowerCase()
  return zone !== undefined && isInDomain(name, zone) ? zone : undefined
}

/** Rejects unless the answer is authoritative. The signature selects the same view of the zone as for an update. */
async function querySigned(primary: Primary, name: string, type: dnsPacket.RecordType): Promise<dnsPacket.Answer[]> {
  const { server, zone, key, signal } = primary
  const message = dnsPacket.encode({ id: randomInt(0x1_0000), questions: [{ name, type }] })
  const response = await exchange(server, sign(message, key, Date.now()), signal)
  if (response.rcode !== 'NOERROR' && response.rcode !== 'NXDOMAIN') throw queryError(primary, name, response)
  const referral = response.authorities?.find((record) => record.type === 'NS')?.name.toLowerCase()
  const actualZone = response.flag_aa ? readZone(response, name) : referral
  if (actualZone?.endsWith(`.${zone}`)) throw delegationError(name, actualZone)
  if (!response.flag_aa)
    throw new Error(`the DNS server ${server} is not authoritative for ${name}; specify the zone's primary`)
  return (response.answers ?? []).filter((answer) => answer.type === type && answer.name.toLowerCase() === name)
}

async function listRecords(primary: Primary, name: string, type: RecordType): Promise<ListedRecord[]> {
  const answers = (await querySigned(primary, name, type)) as (dnsPacket.StringAnswer | dnsPacket.TxtAnswer)[]
  if (answers.length === 0) return []
  // An answer may have been synthesized from a wildcard. The prerequisite "RRset exists" matches no wildcard.
  const exists = encodeRecord(name, type, CLASS.ANY, 0, Buffer.alloc(0))
  const response = await sendUpdate(primary, [exists], [])
  if (response.rcode === 'NXRRSET') return []
  if (response.rcode !== 'NOERROR') throw queryError(primary, name, response)
  return answers.map(({ data, ttl }) => ({ value: [data].flat().join(''), ttlSeconds: ttl }))
}

function queryError({ server }: Primary, name: string, response: Response): Error {
  const reason = describeRefusal(response, 'the key may update the zone')
  return new Error(`the DNS server ${server} refused a query for ${name}: ${reason}`)
}

async function updateRecords(primary: Primary, update: Update): Promise<void> {
  const { add = [], remove = [], ttlSeconds = DEFAULT_TTL_SECONDS } = update
  const records = [...add, ...remove]
  if (records.length === 0) return
  const additions = add.map((one) => encodeRecord(one.name, one.type, CLASS.IN, ttlSeconds, encodeValue(one)))
  // Knot ignores the TTL of a record that it already has. Replacing the record in one update leaves no gap.
  const removals = records.map((one) => encodeRecord(one.name, one.type, CLASS.NONE, 0, encodeValue(one)))
  const response = await sendUpdate(primary, [], [...removals, ...additions])
  if (response.rcode === 'NOERROR') return
  const names = [...new Set(records.map(({ name }) => name))].join(' and ')
  const types = [...new Set(records.map(({ type }) => type))].join(' and ')
  const reason =
    response.rcode === 'SERVFAIL'
      ? "SERVFAIL; check the server's log, and whether the zone has reached a limit such as BIND's max-records"
      : describeRefusal(response, `the key may update ${types} records`)
  throw new Error(`the DNS server ${primary.server} refused to update ${names}: ${reason}`)
}

function sendUpdate(primary: Primary, prerequisites: readonly Buffer[], updates: readonly Buffer[]): Promise<Response> {
  const { server, zone, key, signal } = primary
  const header = { id: randomInt(0x1_0000), flags: OPCODE_UPDATE, questions: [{ name: zone, type: 'SOA' as const }] }
  const message = Buffer.concat([dnsPacket.encode(header), ...prerequisites, ...updates])
  message.writeUInt16BE(prerequisites.length, 6)
  message.writeUInt16BE(updates.length, 8)
  return exchange(server, sign(message, key, Date.now()), signal)
}

/** dns-packet can encode neither the class NONE, which deletes a single record, nor a record without data. */
function encodeRecord(name: string, type: RecordType, recordClass: number, ttlSeconds: number, data: Buffer): Buffer {
  const ttl = Buffer.alloc(4)
  ttl.writeUInt32BE(ttlSeconds)
  return Buffer.concat([encodeName(name), uint16(TYPE[type], recordClass), ttl, uint16(data.length), data])
}

function encodeValue({ type, value }: DnsRecord): Buffer {
  return type === 'A' ? Buffer.from(value.split('.').map(Number)) : encodeString(value)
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

function describeRefusal({ rcode, additionals = [] }: Response, permission: string): string {
  const { data } = (additionals.find(({ type }) => type === 'TSIG') ?? {}) as { data?: Buffer }
  // The algorithm's name, the time and the fudge precede the MAC's length; the MAC and the ID precede the error.
  const macAt = (data?.indexOf(0) ?? 0) + 9
  const error = data?.readUInt16BE(macAt + 4 + data.readUInt16BE(macAt)) ?? 0
  // Knot also reports BADKEY for a valid key that lacks a permission.
  if (error === BADKEY) return `BADKEY; check the name and algorithm of the TSIG key, and that ${permission}`
  return TSIG_ERRORS[error] ?? `${rcode}; check that it is the zone's primary and that ${permission}`
}

const encodeString = (text: string): Buffer => Buffer.from([Buffer.byteLength(text), ...Buffer.from(text)])
const encodeName = (name: string): Buffer => Buffer.concat([...name.split('.').filter(Boolean), ''].map(encodeString))
