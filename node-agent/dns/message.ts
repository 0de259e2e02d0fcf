/** Parses DNS queries and encodes responses, the latter by hand because dns-packet does not compress names. Pure. */
import * as dnsPacket from 'dns-packet'
import { type LookupResult, RCODE } from './lookup.ts'

export type Transport = 'udp' | 'tcp'

export interface Query {
  readonly id: number
  readonly flags: number
  /** Lowercase. */
  readonly name: string
  readonly type: string
  /** Echoed byte for byte, because clients compare it. */
  readonly question: Buffer
  /** The largest response that the client accepts. */
  readonly maxBytes: number
  readonly hasEdns: boolean
  /** The error to respond with; 0 for a valid query. */
  readonly rcode: number
}

export const HEADER_BYTES = 12
/** Avoids IP fragmentation on any network. */
const MAX_UDP_BYTES = 1_232
const PLAIN_UDP_BYTES = 512
const MAX_TCP_BYTES = 65_535
const MAX_QUERY_RECORDS = 8
const RESPONSE = 0x8000
const OPCODE = 0x7800
/** Zone transfers are refused. */
const TRANSFERS = ['AXFR', 'IXFR']
/** A compression pointer to the question's name, which follows the header. */
const SAME_NAME = Buffer.from([0xc0, HEADER_BYTES])

const bytesOf = (record: dnsPacket.Answer) =>
  dnsPacket.encode({ type: 'response', answers: [record] }).subarray(HEADER_BYTES)
const EDNS = bytesOf({
  type: 'OPT',
  name: '.',
  udpPayloadSize: MAX_UDP_BYTES,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
})

/** Returns undefined for a packet that is not a query and gets no response. */
export function readQuery(packet: Buffer, transport: Transport): Query | undefined {
  if (packet.length < HEADER_BYTES) return undefined
  const [id, flags] = [packet.readUInt16BE(0), packet.readUInt16BE(2)]
  if (flags & RESPONSE) return undefined
  const maxBytes = transport === 'tcp' ? MAX_TCP_BYTES : PLAIN_UDP_BYTES
  const none = { id, flags, name: '', type: '', question: Buffer.alloc(0), maxBytes, hasEdns: false }
  if (flags & OPCODE) return { ...none, rcode: RCODE.NOTIMP }
  // Decoding follows compression pointers for every record; a real query has one question and few records.
  const records = [4, 6, 8, 10].reduce((sum, at) => sum + packet.readUInt16BE(at), 0)
  if (records > MAX_QUERY_RECORDS) return { ...none, rcode: RCODE.FORMERR }
  try {
    const { questions = [], additionals = [] } = dnsPacket.decode(packet)
    const [firstQuestion] = questions
    const question = packet.subarray(HEADER_BYTES, questionEnd(packet))
    if (firstQuestion === undefined || questions.length > 1) return { ...none, rcode: RCODE.FORMERR }
    const edns = additionals.find((record) => record.type === 'OPT')
    const offered = Math.min(MAX_UDP_BYTES, Math.max(PLAIN_UDP_BYTES, edns?.udpPayloadSize ?? 0))
    const isRefused = firstQuestion.class !== 'IN' || TRANSFERS.includes(firstQuestion.type)
    return {
      id,
      flags,
      question,
      name: firstQuestion.name.toLowerCase(),
      type: firstQuestion.type,
      hasEdns: edns !== undefined,
      maxBytes: transport === 'tcp' ? maxBytes : offered,
      rcode: isRefused ? RCODE.REFUSED : RCODE.NOERROR,
    }
  } catch {
    return { ...none, rcode: RCODE.FORMERR }
  }
}

/** Throws on a compression pointer: the first name has nothing to point to. */
function questionEnd(packet: Buffer): number {
  let at = HEADER_BYTES
  for (let length = packet.readUInt8(at); length > 0; length = packet.readUInt8(at)) {
    if (length > 63) throw new Error('the question name is compressed')
    at += length + 1
  }
  return at + 5
}

/** Includes as many answers as fit, and otherwise sets the TC flag so that the client retries over TCP. */
export function writeReply(query: Query, { rcode, answers, authorities = [], additionals = [] }: LookupResult): Buffer {
  const { question, maxBytes, hasEdns } = query
  const edns = hasEdns ? [EDNS] : []
  let room = maxBytes - HEADER_BYTES - question.length - (hasEdns ? EDNS.length : 0)
  const fitting = (records: readonly dnsPacket.Answer[]): Buffer[] => {
    const taken: Buffer[] = []
    for (const record of records) {
      const bytes = recordBytes(record, query.name)
      if (bytes.length > room) return taken
      room -= bytes.length
      taken.push(bytes)
    }
    return taken
  }
  const sections = [fitting(answers), fitting(authorities), fitting(additionals)] as const
  const isCut = sections[0].length < answers.length
  const header = Buffer.alloc(HEADER_BYTES)
  const { AUTHORITATIVE_ANSWER, TRUNCATED_RESPONSE, RECURSION_DESIRED, RECURSION_AVAILABLE } = dnsPacket
  const echoedFlags = query.flags & (OPCODE | RECURSION_DESIRED)
  const own = RESPONSE | AUTHORITATIVE_ANSWER | RECURSION_AVAILABLE | (isCut ? TRUNCATED_RESPONSE : 0)
  const counts = [question.length > 0 ? 1 : 0, ...sections.map((section) => section.length)]
  counts[3] = (counts[3] ?? 0) + edns.length
  for (const [at, value] of [query.id, echoedFlags | own | rcode, ...counts].entries())
    header.writeUInt16BE(value, at * 2)
  return Buffer.concat([header, question, ...sections.flat(), ...edns])
}

/** Compresses the record's name, which about triples the number of addresses that fit. */
function recordBytes(record: dnsPacket.Answer, name: string): Buffer {
  const bytes = bytesOf(record)
  const isSame = record.name === name && name !== '.'
  return isSame ? Buffer.concat([SAME_NAME, bytes.subarray(Buffer.byteLength(name) + 2)]) : bytes
}
