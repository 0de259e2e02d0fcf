import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LogFollower } from '../../../bin/console/page/log/follower.ts'
import type { LogSource } from '../../../bin/console/page/log/source.ts'
import { until } from '../../support/until.ts'

interface TestRequest {
  readonly id: number
  readonly path?: string
}

/** The server side of the page's WebSocket. */
class Console {
  static readonly OPEN = 1
  static requested: TestRequest[] = []
  static page: Console
  readyState = 1
  onopen = (): void => {}
  onmessage = (_event: { readonly data: string }): void => {}

  constructor() {
    Console.page = this
    queueMicrotask(() => this.onopen())
  }

  send(text: string): void {
    Console.requested.push(JSON.parse(text) as TestRequest)
  }

  static emit({ id }: TestRequest, ...lines: readonly string[]): void {
    Console.page.onmessage({ data: [JSON.stringify({ id }), ...lines].join('\n') })
  }

  static end({ id }: TestRequest): void {
    Console.page.onmessage({ data: JSON.stringify({ id, end: { code: 503, message: 'cut off' } }) })
  }
}

const BROWSER_GLOBALS = {
  WebSocket: Console,
  location: { origin: 'http://127.0.0.1' },
  localStorage: { getItem: () => null },
}
const originalGlobals = Object.getOwnPropertyDescriptors(globalThis)

const test = suite('log follower')

test.before(() => void Object.assign(globalThis, BROWSER_GLOBALS))
test.after(() => {
  for (const name of Object.keys(BROWSER_GLOBALS)) {
    const original = originalGlobals[name]
    if (original) Object.defineProperty(globalThis, name, original)
    else Reflect.deleteProperty(globalThis, name)
  }
})

const on = (machine: string): LogSource => ({
  path: '/apis/flotilla.dev/v1/units/web.service/log',
  machine,
  name: 'web',
})

const entry = (at: number): string =>
  JSON.stringify({
    __CURSOR: `c${at}`,
    __REALTIME_TIMESTAMP: String(at),
    MESSAGE: `line ${at}`,
    SYSLOG_IDENTIFIER: 'sh',
  })

/** Waits for the next log request. */
async function nextRequest(): Promise<{ readonly requested: TestRequest; readonly query: URLSearchParams }> {
  const request = await until(
    () => {
      const at = Console.requested.findIndex(({ path }) => path !== undefined)
      return at < 0 ? undefined : Console.requested.splice(at, 1)[0]
    },
    { what: 'a log is asked for' },
  )
  return { requested: request as TestRequest, query: new URL(request?.path ?? '', 'http://x').searchParams }
}

test('a followed log moves with its unit and still receives the last lines from the old machine', async () => {
  const follower = new LogFollower(undefined)
  follower.follow([on('m1')])
  const first = await nextRequest()
  assert.is(first.query.get('lines'), '500')
  Console.emit(first.requested, entry(1), entry(3))
  follower.follow([on('m2')])
  const second = await nextRequest()
  assert.ok(second.query.has('sinceUs'))
  Console.emit(second.requested, entry(5))
  Console.emit(first.requested, entry(4))
  await until(() => follower.lines.length === 4, { what: 'all lines are there' })
  assert.equal(
    follower.lines.map(({ machine, message }) => `${machine} ${message}`),
    ['m1 line 1', 'm1 line 3', 'm1 line 4', 'm2 line 5'],
  )
  await until(() => Console.requested.some(({ id, path }) => id === first.requested.id && path === undefined), {
    what: 'the old log is let go',
  })
  follower.close()
})

test('an interrupted log resumes after the last line', async () => {
  const follower = new LogFollower(undefined)
  follower.follow([on('m1')])
  const { requested } = await nextRequest()
  Console.emit(requested, entry(7))
  Console.end(requested)
  assert.is((await nextRequest()).query.get('after'), 'c7')
  follower.close()
})

test.run()
