// deadline: 180 s
/** Every parser of outside input takes linear time. `npm run check` covers single regular expressions. */
import { Duplex } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatFor } from '../../api-server/apiextensions/schema/formats.ts'
import { createMeter } from '../../api-server/apiextensions/schema/meter.ts'
import { compileRegex } from '../../api-server/apiextensions/schema/regex/index.ts'
import { decodeBody } from '../../api-server/http/body.ts'
import { decodeMessage } from '../../api-server/http/protobuf/message.ts'
import { mediaRanges } from '../../api-server/http/reply.ts'
import { parseResourcePath, trimTrailingSlashes } from '../../api-server/http/request.ts'
import { parseForm, parseTarget, readMedia } from '../../api-server/legacy/etcd-v2/request.ts'
import { checkOptions, optionsOf, textOf } from '../../api-server/legacy/fleet-v1/unit-options.ts'
import { compileJsonPath } from '../../api-server/registry/json-path.ts'
import { jsonPatch } from '../../api-server/registry/patch/json.ts'
import { mergePatch } from '../../api-server/registry/patch/merge.ts'
import { mergeType, strategicPatch } from '../../api-server/registry/patch/strategic.ts'
import { parseFieldSelector, parseLabelSelector } from '../../api-server/registry/selectors.ts'
import { parseSinceMs } from '../../bin/cli/journal/since.ts'
import { listBaseImages } from '../../bin/compose/images/build-inputs.ts'
import { isTaggedReference } from '../../crds/image/reference.ts'
import { ConfigMap } from '../../crds/index.ts'
import { parseDurationMs } from '../../crds/kind/duration.ts'
import { compileGlob } from '../../crds/kind/glob.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { canonicalQuantity, quantityNumber } from '../../crds/kind/quantity.ts'
import { parseSchedule } from '../../crds/kubernetes/cron-schedule.ts'
import { ignoredSettings } from '../../crds/unit/ignored-settings.ts'
import { parseTimeSpanMs } from '../../crds/unit/time-span.ts'
import { parseUnitFile } from '../../crds/unit/unit-syntax.ts'
import { readXFleet } from '../../crds/unit/x-fleet.ts'
import { findRegistryLogins } from '../../lib/domain/images/registry-logins.ts'
import { findUnsupportedPart } from '../../lib/domain/ingress/features/snippets.ts'
import { parseBootstrapUrl } from '../../lib/domain/join/bootstrap-url.ts'
import { parseManifests } from '../../lib/domain/manifests/manifest-text.ts'
import { bodyToJson, toYaml } from '../../lib/encoding/yaml.ts'
import { createReader } from '../../lib/http/fast-path/reader.ts'
import { RequestReader } from '../../lib/http/legacy-parser/reader.ts'
import { readUserData } from '../../node-agent/cloud-config/read.ts'
import { readQuery } from '../../node-agent/dns/message.ts'
import { expandVariables } from '../../node-agent/pods/container-options.ts'
import { acceptSpdy } from '../../node-agent/server/spdy/connection.ts'
import { parseCommands } from '../../node-agent/units/process/command-line.ts'
import { ListingCheck } from '../../node-agent/volume-transfers/import/listing.ts'
import { assertLinear, type Parser, type Shape } from '../support/inputs/growth.ts'

const bytes = (text: string) => Buffer.from(text, 'latin1')
const KIND = ConfigMap as Kind

const HEAD = 'GET /v2/keys HTTP/1.1\r\nHost: x\r\nA: a'
const HTTP = {
  prefix: HEAD,
  tokens: [' ', '\t', 'a', ':', '\0', '\r\n', '\r\n ', '\r\nh§: b', '\r\n\r\n', `\r\n\r\n${HEAD}`],
  examples: [
    [HEAD, ' ', 'b\r\n\r\n'],
    [`${HEAD}\r\nB:`, ' ', '\0\r\n\r\n'],
    [HEAD, '\r\n b', '\r\n\r\n'],
  ] satisfies Shape[],
}
const URL_TOKENS = ['/', 'a', '.', '..', '%', '%2f', '?', '&', '=', 'k§=', '+', ';']
const SELECTOR = { tokens: ['a', 'a§', ' ', ',', '=', '!', '\\', '(', ')', ' in ('], length: 16_000 }
const UNIT = ['\n', ' ', '\\', '\\\n', '#', '=', 'a', '"', '[S§]\n', 'K§=v\n', '[X-Fleet]\n', 'Conflicts=a\n']
const NUMBERS = ['0', '1', '.', ' ', 's', 'ms', '1h', 'e', 'Ki', '-', '!']
const JSON_TOKENS = ['{', '}', '[', ']', '"', '\\', '\\"', ',', ':', ' ', '1', '"k§":1,', '12345678901234567,']
const YAML = ['\n', ' ', 'a', ': ', '- ', '"', '[', ',', '#', '|\n', '&a ', '*a', 'k§: v\n', '0', '\\', '$private_ipv4']
const FORMATS = ['uri', 'email', 'hostname', 'cidr', 'mac', 'duration', 'date-time', 'byte', 'isbn', 'creditcard']

/** A document, and a patch that names the same keys and list elements. */
function patchAll(text: string): void {
  const names = text.split(',')
  const document = () => ({
    ...Object.fromEntries(names.map((name) => [name, 1])),
    list: names.map((name) => ({ name })),
  })
  const list = {
    type: 'array',
    'x-kubernetes-patch-strategy': 'merge',
    'x-kubernetes-patch-merge-key': 'name',
  } as const
  const patch = { ...document(), $retainKeys: names, '$setElementOrder/list': document().list.reverse() }
  strategicPatch(document(), patch, mergeType({ properties: { list } }))
  mergePatch(document(), document())
  jsonPatch(
    document(),
    names.slice(0, 10_000).map((name) => ({ op: 'add', path: `/${name}`, value: 2 })),
  )
}

function spdy(text: string): Promise<void> {
  const transport = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() })
  transport.push(bytes(text))
  transport.push(null)
  return acceptSpdy(transport, () => undefined)
}

/** A query whose questions each point to the previous one. */
function pointerChain({ length }: string): Buffer {
  const count = Math.floor(length / 6)
  const packet = Buffer.alloc(17 + 6 * count)
  packet.writeUInt16BE(count + 1, 4)
  for (let n = 0; n < count; n++)
    packet.writeUInt16BE(0xc000 + (n === 0 ? 12 : 11 + 6 * Math.min(n, 2_700)), 17 + 6 * n)
  return packet
}

const PARSERS: Readonly<Record<string, Parser>> = {
  'simple HTTP requests': { ...HTTP, parse: (text) => createReader()(bytes(text), text, 0) },
  'lenient HTTP requests': { ...HTTP, length: 200_000, parse: (text) => new RequestReader().push(bytes(text)) },
  'names of loaded images': { tokens: ['a', '/', ':', '.', 'library/', '@'], parse: isTaggedReference },
  'resource paths': {
    prefix: '/api/v1',
    tokens: URL_TOKENS,
    examples: [['/api', '/', 'a/']],
    parse: (text) => parseResourcePath(trimTrailingSlashes(text), { find: () => KIND }),
  },
  'Accept and Content-Type headers': {
    prefix: 'a/b',
    tokens: ['a', ' ', ',', ';', ';q=1', ';p§=v', '=', '"', '\\'],
    parse: (text) => [mediaRanges(text), readMedia(text)],
  },
  'etcd v2 paths and forms': {
    tokens: URL_TOKENS,
    parse: (text) => [parseTarget(`/${text}`), parseForm('', text, undefined)],
  },
  'listings of tar': {
    prefix: 'block 1: -rw-r--r-- 0/0 1 ',
    tokens: ['a', ' ', '"', '\\', '/', ':'],
    parse: (text) => new ListingCheck(false).add(text),
  },
  'nginx snippets': {
    tokens: ['a', ' ', ';', '{', '}', '"', '#', '\n', 'location / {', 'gzip off;'],
    length: 8_000,
    parse: findUnsupportedPart,
  },
  'label selectors': { ...SELECTOR, parse: parseLabelSelector },
  'field selectors': { ...SELECTOR, prefix: 'metadata.name=', parse: (text) => parseFieldSelector(text, KIND) },
  'JSON bodies': { tokens: JSON_TOKENS, parse: (text) => decodeBody(bytes(text), 'application/json', 'T') },
  'YAML bodies': { tokens: YAML, length: 30_000, parse: bodyToJson },
  'YAML output': {
    tokens: YAML,
    examples: [
      ['a', '\n', 'b'],
      ['', '0', 'x'],
    ],
    parse: (text) => toYaml({ text }),
  },
  'manifest files': {
    tokens: JSON_TOKENS,
    length: 15_000,
    examples: [['{', '\\"', '']],
    parse: (text) => parseManifests(text, 'file'),
  },
  protobuf: {
    tokens: ['\x12\x06\x0a\x01k\x12\x01v', '\x0a\x00', '\x0a\x02', '\x80', '\xff', '\x20\x01', '\x12'],
    parse: (text) => decodeMessage('v1.ConfigMap', bytes(text)),
  },
  patches: { tokens: ['k§,', 'a', '/', '~0'], examples: [['', 'k§,', '']], parse: patchAll },
  'JSON paths': {
    tokens: ['.', 'a', '.a', '\\', '[', ']', '[0]', '[*]', '[?(@.a', '==', ' ', "'", ')]'],
    parse: compileJsonPath,
  },
  'schema formats': {
    tokens: ['a', '0', '.', '-', '@', ':', '/', ' ', '"', '<', '%', '='],
    parse: (text) => FORMATS.map((name) => formatFor(name)?.(text)),
  },
  'schema patterns': {
    tokens: ['a', '(', ')', '*', '|', '[', ']', '\\', '{2}', '(?:', 'a+'],
    length: 4_000,
    parse: (text) => compileRegex(text, createMeter(100_000)).test('a'.repeat(100)),
  },
  quantities: {
    tokens: NUMBERS,
    examples: [['1', '0', '']],
    parse: (text) => [canonicalQuantity(text), quantityNumber(text)],
  },
  durations: { tokens: NUMBERS, examples: [['', '0', '!']], parse: parseDurationMs },
  'systemd time spans': { tokens: NUMBERS, examples: [['', '0', '!']], parse: parseTimeSpanMs },
  '--since': { tokens: [...NUMBERS, ' ago', ':'], parse: (text) => parseSinceMs(text, 0) },
  'bootstrap URLs': { tokens: ['flotilla://peers/', '#bootstrap:', '1', ':', ',', ' '], parse: parseBootstrapUrl },
  'cron schedules': { tokens: ['@every ', '* * * * ', '*', '1', ',', '-', '/', '1s', '.', ' '], parse: parseSchedule },
  globs: { tokens: ['*', '?', 'a', '[', ']', '-', '\\'], parse: (text) => compileGlob(text)('a'.repeat(255)) },
  'unit files': {
    prefix: '[Service]\n',
    tokens: UNIT,
    examples: [
      ['[Service]\na=', '\\', 'b'],
      ['[Service]\na=', 'b\\\n', 'b'],
      ['', '[S§]\na=b\n', ''],
    ],
    // A different first line every time defeats the cache.
    parse: (text) => [parseUnitFile(text), ignoredSettings('a.service', `#${performance.now()}\n${text}`)],
  },
  '[X-Fleet] sections': {
    prefix: '[X-Fleet]\n',
    tokens: UNIT,
    examples: [['[X-Fleet]\n', 'a=b\n', '']],
    parse: (text) => readXFleet(text, 'a@1.service'),
  },
  'fleet API options': {
    prefix: '[S]\n',
    tokens: UNIT,
    parse: (text) => [textOf(optionsOf(text)), checkOptions(optionsOf(text))],
  },
  'command lines': {
    tokens: ['a', ' ', '"', '\\', ' ; ', '-', '\\x41'],
    parse: (text) => parseCommands(text, (word) => word),
  },
  Dockerfiles: { tokens: ['\n', ' ', '\\\n', '#', 'a', 'FROM a§ AS b§\n', 'COPY --from='], parse: listBaseImages },
  'cloud-config': {
    prefix: '#cloud-config\n',
    tokens: YAML,
    length: 6_000,
    parse: (text) => readUserData(bytes(text)),
  },
  'MIME user data': {
    prefix: 'Content-Type: multipart/mixed; boundary=b\n',
    tokens: ['--b\n', '--b--\n', '\n', ' ', 'a', 'a: b\n', '=', 'Content-Transfer-Encoding: quoted-printable\n'],
    parse: (text) => readUserData(bytes(text)),
  },
  'image references': {
    tokens: ['a', '/', ':', '@', '.', '\n'],
    examples: [['', '@', '\n']],
    parse: (text) => findRegistryLogins(text, []),
  },
  'variable references': {
    tokens: ['$', '$(', ')', 'a', ' '],
    examples: [['', '$(', '']],
    parse: (text) => expandVariables(text, () => undefined),
  },
  'DNS queries': {
    prefix: '\0\0\0\0\0\x01\0\0\0\0\xff\xff',
    tokens: ['\0', '\x01a', '\xc0\x0c', '\0\x01', '\0\0\0\0'],
    parse: (text) => [readQuery(bytes(text), 'tcp'), readQuery(pointerChain(text), 'tcp')],
  },
  'SPDY frames': {
    tokens: ['\x80\x03\0\x06\0\0\0\x04ping', '\0\0\0\x01\0\0\0\x01a', '\x80\x03\0\x03\0\0\0\x08', '\0', '\x80'],
    length: 20_000,
    parse: spdy,
  },
}

const test = suite('parsers take linear time')

for (const [name, parser] of Object.entries(PARSERS)) test(name, () => assertLinear(parser))

function spendCpuTime(durationMs: number): void {
  const before = process.cpuUsage()
  let spentMs = 0
  while (spentMs < durationMs) {
    const { user, system } = process.cpuUsage(before)
    spentMs = (user + system) / 1_000
  }
}

test('the linear growth check fails for a quadratic parser', async () => {
  const quadratic: Parser = {
    tokens: [' '],
    length: 16_000,
    parse: (text) => spendCpuTime((text.length / 1_000) ** 2),
  }
  assert.instance(await assertLinear(quadratic).catch((error: unknown) => error), Error)
})

test.run()
