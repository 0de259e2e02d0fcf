import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  deriveKey,
  formatBootstrapUrl,
  isBootstrapUrl,
  parseBootstrapUrl,
  plainDiscoveryRefusal,
} from '../../../../../lib/domain/join/bootstrap-url.ts'
import { parseJoinCredentials } from '../../../../../lib/domain/join/credentials.ts'

const test = suite('bootstrap URL')
const SECRET = '0123456789abcdef'
const FRAGMENT = `#bootstrap:3:1800000000:abc123.${SECRET}`
const PEERS = `flotilla://peers/10.0.0.1,core-2:7000,[fd00::3]${FRAGMENT}`
const DISCOVERY = `https://discovery.example.com/7f3a${FRAGMENT}`

test('both forms of the bootstrap URL round-trip unchanged', () => {
  assert.equal(parseBootstrapUrl(PEERS), {
    location: { peers: ['10.0.0.1:6444', 'core-2:7000', '[fd00::3]:6444'] },
    size: 3,
    expiresAt: new Date(1_800_000_000_000),
    token: { id: 'abc123', secret: SECRET },
  })
  assert.equal(parseBootstrapUrl(DISCOVERY).location, { discovery: 'https://discovery.example.com/7f3a' })
  for (const url of [
    PEERS,
    DISCOVERY,
    PEERS.replace(':1800000000:', ':0:'),
    PEERS.replace(':abc123', ':172.30.0.0/16:abc123'),
  ])
    assert.is(formatBootstrapUrl(parseBootstrapUrl(url)), url)
})

test('a damaged URL is recognized and rejected without showing the secret', () => {
  for (const [url, message] of [
    [PEERS.slice(0, -1), /incomplete or damaged/],
    [PEERS.slice(0, 30), /incomplete or damaged/],
    [DISCOVERY.replace('#', '%23'), /incomplete or damaged/],
    [PEERS.replace(':3:', ':0:'), /valid number of servers/],
    [PEERS.replace(':3:', ':5:'), /5 servers need 5 peers, not 3/],
    [PEERS.replace('core-2:7000', '10.0.0.1:6444'), /listed twice/],
    [PEERS.replace('core-2:7000', '0.0.0.0'), /not a valid peer/],
    [PEERS.replace('7000', '70000'), /not a valid peer/],
    [DISCOVERY.replace('https', 'ftp'), /http or https/],
    [DISCOVERY.replace('7f3a', 'new?size=3'), /creates discovery URLs/],
    [DISCOVERY.replace('7f3a', ''), /must have a path/],
  ] as const) {
    assert.ok(isBootstrapUrl(url), url)
    const isExpected = (error: Error) => message.test(error.message) && !error.message.includes(SECRET.slice(0, 8))
    assert.throws(() => parseBootstrapUrl(url), isExpected, url)
  }
  assert.throws(() => parseJoinCredentials({ server: PEERS }), /this is a bootstrap URL/)
})

test('derived keys depend on the purpose, the secret, the cluster size and the expiry', () => {
  const urls = [PEERS, PEERS.replace(/f$/, '0'), PEERS.replace(':3:', ':1:'), PEERS.replace(':18', ':19')]
  const keys = urls.map(parseBootstrapUrl).flatMap((url) => [deriveKey(url, 'channel'), deriveKey(url, 'discovery')])
  assert.is(new Set(keys.map((key) => key.toString('hex'))).size, 8)
})

test('the error for a plain discovery URL includes the command that converts it', () => {
  const command = 'flotilla token create --bootstrap --size 3 --discovery'
  assert.match(
    plainDiscoveryRefusal('https://discovery.example.com/7f3a'),
    `${command} https://discovery.example.com/7f3a"`,
  )
  assert.match(plainDiscoveryRefusal('https://discovery.example.com/<token>'), `${command} URL"`)
})

test.run()
