/** Downloads from a local web server that simulates failures. */
import { createHash } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  createThrottle,
  DownloadError,
  openDownloads,
  resolveRedirect,
} from '../../../../node-agent/update/download.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { WORK_LIMIT_MS } from '../../../support/timeouts.ts'
import { until } from '../../../support/until.ts'

const test = suite('downloads of releases')

const FILE = Buffer.from(Array.from({ length: 200_000 }, (_, index) => (index * 31) % 251))
const sha256 = createHash('sha256').update(FILE).digest('hex')
const MAX_BYTES = 1_000_000

type Handler = (request: IncomingMessage, response: ServerResponse) => void
let directory = ''
let getResponse: Handler = () => {}
let requests: (string | undefined)[] = []
const web = createServer((request, response) => {
  requests.push(request.headers.range)
  getResponse(request, response)
})

test.before(() => new Promise<void>((resolve) => web.listen(0, '127.0.0.1', resolve)))
test.after(() => {
  web.closeAllConnections()
  web.close()
})
test.before.each(() => {
  directory = join(tempDir(), 'releases')
  requests = []
})

const address = (path = '/2.0') => `http://127.0.0.1:${(web.address() as AddressInfo).port}${path}`

function fetchIt({
  url = address(),
  signal = new AbortController().signal,
  digest = sha256,
  stallMs = WORK_LIMIT_MS,
} = {}) {
  const release = { version: '2.0', url, ...(digest && { sha256: digest }) }
  const downloads = openDownloads(directory, { stallMs, maxBytes: MAX_BYTES })
  return downloads.fetch(release, { bytesPerSecond: undefined, onPercent: () => {}, signal })
}

/** Responds correctly, from the requested offset. */
const whole: Handler = ({ headers }, response) => {
  const from = Number(/^bytes=(\d+)-/.exec(headers.range ?? '')?.[1] ?? 0)
  const range = { 'content-range': `bytes ${from}-${FILE.length - 1}/${FILE.length}` }
  response.writeHead(from > 0 ? 206 : 200, { 'content-length': FILE.length - from, ...(from > 0 && range) })
  response.end(FILE.subarray(from))
}

/** Closes the connection after the given number of bytes, once the client has written them to disk. */
const cutAfter =
  (bytes: number): Handler =>
  async (_, response) => {
    response.writeHead(200, { 'content-length': FILE.length })
    if (bytes === 0) response.flushHeaders()
    else response.write(FILE.subarray(0, bytes))
    await until(() => partSize() >= bytes, { what: 'a part is here' })
    response.destroy()
  }

const partSize = () => statSync(join(directory, `${sha256}.part`), { throwIfNoEntry: false })?.size ?? 0

test('a file is downloaded once and kept until cleared', async () => {
  getResponse = whole
  assert.equal(readFileSync(await fetchIt()), FILE)
  await fetchIt()
  assert.is(requests.length, 1)
  await openDownloads(directory).clear()
  assert.is(statSync(directory, { throwIfNoEntry: false }), undefined)
})

test('an interrupted download resumes', async () => {
  getResponse = (request, response) => (requests.length === 1 ? cutAfter(50_000) : whole)(request, response)
  assert.equal(readFileSync(await fetchIt()), FILE)
  assert.equal(requests, [undefined, 'bytes=50000-'])
})

test('a download resumes after an agent restart', async () => {
  const stopping = new AbortController()
  getResponse = (_, response) => {
    response.writeHead(200, { 'content-length': FILE.length })
    response.write(FILE.subarray(0, 50_000))
  }
  const fetching = fetchIt({ signal: stopping.signal }).catch((error: unknown) => error)
  await until(() => partSize() === 50_000, { what: 'a part is here' })
  stopping.abort(new Error('the agent stops'))
  assert.match(String(await fetching), 'the agent stops')
  getResponse = whole
  assert.equal(readFileSync(await fetchIt()), FILE)
  assert.is(requests.at(-1), 'bytes=50000-')
})

test('a download restarts if the server does not support ranges', async () => {
  getResponse = (request, response) =>
    requests.length === 1 ? cutAfter(50_000)(request, response) : response.end(FILE)
  assert.equal(readFileSync(await fetchIt()), FILE)
})

test('a download completes if the server closes the connection before the body is read', async () => {
  // The body fills the client's buffer exactly, so the connection ends while its HTTP parser is paused.
  const body = FILE.subarray(0, 65_536)
  getResponse = (_, response) =>
    response.writeHead(200, { connection: 'close', 'content-length': body.length }).end(body)
  assert.equal(readFileSync(await fetchIt({ digest: '' })), body)
})

const redirect =
  (location: string): Handler =>
  (_, response) =>
    response.writeHead(302, { location }).end()

const MISBEHAVIOUR: readonly { title: string; answer: Handler; reason: DownloadError['reason'] }[] = [
  { title: 'has no such file', answer: (_, response) => response.writeHead(404).end(), reason: 'NotFound' },
  { title: 'is unavailable', answer: (_, response) => response.writeHead(503).end(), reason: 'Unreachable' },
  { title: 'denies access', answer: (_, response) => response.writeHead(403).end(), reason: 'NotGiven' },
  { title: 'returns a different file', answer: (_, response) => response.end('another'), reason: 'WrongDigest' },
  { title: 'always truncates the response', answer: cutAfter(0), reason: 'Incomplete' },
  { title: 'always restarts and never finishes', answer: cutAfter(50_000), reason: 'Incomplete' },
  {
    title: 'announces an oversized file',
    answer: (_, response) => response.writeHead(200, { 'content-length': 2e6 }).write('a'),
    reason: 'TooBig',
  },
  { title: 'sends an endless body', answer: (_, response) => endless(response), reason: 'TooBig' },
  { title: 'stalls', answer: (_, response) => response.write('a'), reason: 'Stalled' },
  { title: 'redirects to a local file', answer: redirect('file:///etc/passwd'), reason: 'BadRedirect' },
  { title: 'redirects in a loop', answer: redirect('/2.0'), reason: 'BadRedirect' },
]

function endless(response: ServerResponse): void {
  const more = (error?: Error | null): void => {
    // Node.js 26 fails the writes to a closed socket before it destroys the response.
    if (!error && !response.destroyed) response.write(FILE, more)
  }
  more()
}

for (const { title, answer: given, reason } of MISBEHAVIOUR)
  test(`a download from a server that ${title} fails with a specific reason`, async () => {
    getResponse = given
    const error = await fetchIt(reason === 'Stalled' ? { stallMs: 300 } : {}).catch((thrown: unknown) => thrown)
    assert.instance(error, DownloadError)
    assert.is((error as DownloadError).reason, reason, String(error))
    getResponse = whole
    assert.equal(readFileSync(await fetchIt()), FILE, 'the next attempt is not spoiled')
  })

test('a redirect is followed', async () => {
  getResponse = (request, response) => (request.url === '/new' ? whole : redirect('/new'))(request, response)
  assert.equal(readFileSync(await fetchIt()), FILE)
})

test('a redirect from https to http is rejected', () => {
  const from = new URL('https://images/2.0')
  assert.is(resolveRedirect(from, '//mirror/2.0').href, 'https://mirror/2.0')
  assert.throws(() => resolveRedirect(from, 'http://images/2.0'), /is not followed/)
})

test('a download does not start without enough disk space', async () => {
  getResponse = (_, response) => response.writeHead(200, { 'content-length': 2 ** 52 }).write('a')
  const release = { version: '2.0', url: address(), sha256 }
  const options = { bytesPerSecond: undefined, onPercent: () => {}, signal: new AbortController().signal }
  const fetching = openDownloads(directory, { maxBytes: 2 ** 53 }).fetch(release, options)
  assert.is(((await fetching.catch((error: unknown) => error)) as DownloadError).reason, 'NoSpace')
})

test('only HTTP and HTTPS URLs are accepted', async () => {
  for (const url of ['file:///etc/passwd', 'ftp://127.0.0.1/2.0', 'release', ''])
    assert.is(((await fetchIt({ url }).catch((error: unknown) => error)) as DownloadError).reason, 'BadAddress', url)
})

test('the rate limit holds after the first second', async () => {
  const clock = createFakeClock()
  const throttle = createThrottle(1_000, clock)
  const { signal } = new AbortController()
  let taken = 0
  const taking = (async () => {
    for (; taken < 10_000; taken += 500) await throttle.take(500, signal)
  })()
  for (let second = 1; second <= 10; second++) {
    await clock.advance(1_000)
    assert.ok(taken <= (second + 1) * 1_000, `${taken} bytes after ${second} s`)
  }
  await taking
  assert.is(taken, 10_000)
})

test.run()
