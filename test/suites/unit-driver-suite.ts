/**
 * Contract tests for unit drivers, in the order of a unit's lifecycle. They run against the fake, the process driver
 * and systemd. The file is long because it is one list of guarantees.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import type { LogLine } from '../../lib/domain/agent-api/journal-entry.ts'
import type { ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import type { UnitDriver, UnitFile } from '../../node-agent/units/driver.ts'
import { type Requirement, suiteOf } from '../support/requirements.ts'
import { WORK_LIMIT_MS } from '../support/timeouts.ts'
import { until } from '../support/until.ts'
import { registerSignalAndLogTests, reloadTests } from './unit-driver-signals.ts'

export interface UnitDriverRig {
  readonly driver: UnitDriver
  kill(pid: number, signal: NodeJS.Signals): void
  /** Checks whether the process exists, independently of the driver. */
  isAlive(pid: number): boolean
  /** Closes and reopens the driver, leaving units running. Absent if units cannot outlive the driver. */
  reopen?(): Promise<UnitDriver>
}

export interface UnitDriverSuiteOptions {
  readonly needs?: readonly Requirement[]
  readonly open: () => Promise<UnitDriverRig>
}

/** journald identifies the sender after the write, and cannot attribute a line from a user process that has exited. */
const LINGER = 'sleep 1000'

function oneshot(command: string): string {
  return `[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=${command}\n`
}

export const SLEEPER = '[Service]\nExecStart=/bin/sleep infinity\n'

export function unitDriverSuite(name: string, { needs = [], open }: UnitDriverSuiteOptions): void {
  const test = suiteOf<{ rig: UnitDriverRig }>(`unit driver: ${name}`, { needs, context: {} as { rig: UnitDriverRig } })
  test.before.each(async (context) => {
    context.rig = await open()
  })
  test.after.each(({ rig }) => rig.driver.close({ stopUnits: true }))
  startTests(test)
  shapeTests(test)
  dropInTests(test)
  failureTests(test)
  refusalTests(test)
  stubbornTests(test)
  persistenceTests(test)
  removalTests(test)
  observationTests(test)
  restTests(test)
  journalTests(test)
  registerSignalAndLogTests(test)
  reloadTests(test)
  test.run()
}

type Suite = ReturnType<typeof suiteOf<{ rig: UnitDriverRig }>>

async function observe(driver: UnitDriver, name: string): Promise<ObservedUnit> {
  const unit = (await driver.observe([name])).get(name)
  assert.ok(unit, `observe says nothing of ${name}`)
  return unit as ObservedUnit
}

async function put(driver: UnitDriver, name: string, content: string): Promise<void> {
  assert.equal(await driver.install([{ name, content }]), [{ name }])
}

async function launch(driver: UnitDriver, name: string, content: string): Promise<ObservedUnit> {
  await put(driver, name, content)
  assert.equal(await driver.start([name]), [{ name }])
  return seen(driver, name, 'active')
}

function seen(driver: UnitDriver, name: string, activeState: string, timeoutMs = 5000): Promise<ObservedUnit> {
  const what = `${name} to be ${activeState}`
  return until(
    async () => {
      const unit = await observe(driver, name)
      if (unit.activeState !== activeState) throw new Error(`${unit.activeState}/${unit.subState} ${unit.result}`)
      return unit
    },
    { what, timeoutMs },
  ) as Promise<ObservedUnit>
}

function startTests(test: Suite): void {
  test('an installed unit is loaded and does not run until it is started', async ({ rig: { driver } }) => {
    await put(driver, 'a.service', SLEEPER)
    const { loadState, activeState, mainPID } = await observe(driver, 'a.service')
    assert.equal([loadState, activeState, mainPID], ['loaded', 'inactive', 0])
    assert.equal([...(await driver.installed()).values()], [{ name: 'a.service', content: SLEEPER }])
  })

  test('a started service is active and has a running main process', async ({ rig }) => {
    const before = Date.now() * 1000
    const unit = await launch(rig.driver, 'a.service', SLEEPER)
    assert.equal([unit.loadState, unit.subState, unit.result, unit.restarts], ['loaded', 'running', 'success', 0])
    assert.ok(rig.isAlive(unit.mainPID))
    assert.ok(unit.activeEnterTimestampUs > before - 1_000_000)
  })

  test('starting a running unit or reinstalling the same file keeps its process', async ({ rig: { driver } }) => {
    const { mainPID } = await launch(driver, 'a.service', SLEEPER)
    await put(driver, 'a.service', SLEEPER)
    assert.equal(await driver.start(['a.service']), [{ name: 'a.service' }])
    assert.is((await observe(driver, 'a.service')).mainPID, mainPID)
  })

  test('a stopped service is inactive and has no process, and stopping is idempotent', async ({ rig }) => {
    const { mainPID } = await launch(rig.driver, 'a.service', SLEEPER)
    assert.equal(await rig.driver.stop(['a.service']), [{ name: 'a.service' }])
    await seen(rig.driver, 'a.service', 'inactive')
    assert.not(rig.isAlive(mainPID))
    assert.equal(await rig.driver.stop(['a.service']), [{ name: 'a.service' }])
  })

  test('a restart replaces the process and starts an inactive unit', async ({ rig: { driver } }) => {
    const { mainPID } = await launch(driver, 'a.service', SLEEPER)
    assert.equal(await driver.restart(['a.service']), [{ name: 'a.service' }])
    await until(async () => ![0, mainPID].includes((await observe(driver, 'a.service')).mainPID), {
      what: 'another process',
    })
    await driver.stop(['a.service'])
    await seen(driver, 'a.service', 'inactive')
    await driver.restart(['a.service'])
    await seen(driver, 'a.service', 'active')
  })
}

function shapeTests(test: Suite): void {
  test('changed content takes effect at the next restart', async ({ rig: { driver } }) => {
    const { mainPID } = await launch(driver, 'a.service', SLEEPER)
    const changed = '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n'
    await put(driver, 'a.service', changed)
    assert.is((await observe(driver, 'a.service')).mainPID, mainPID)
    await driver.restart(['a.service'])
    await until(async () => (await observe(driver, 'a.service')).subState === 'exited', {
      what: 'the new content to run',
    })
    assert.is((await driver.installed()).get('a.service')?.content, changed)
  })

  test('a oneshot with RemainAfterExit= is active without a process', async ({ rig: { driver } }) => {
    const unit = await launch(
      driver,
      'a.service',
      '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStart=/bin/true\n',
    )
    assert.equal([unit.subState, unit.mainPID, unit.result], ['exited', 0, 'success'])
  })

  test('instances and escaped names work like other units and see their own names', async ({ rig: { driver } }) => {
    const names = ['web@7.service', 'a\\x2db@c\\x2dd.service']
    for (const name of names) {
      await launch(driver, name, `[Service]\nExecStart=/bin/sh -c 'echo "I am %i"; ${LINGER}'\n`)
    }
    assert.ok(await untilLine(driver, 'web@7.service', 'I am 7'))
    assert.ok(await untilLine(driver, 'a\\x2db@c\\x2dd.service', 'I am c\\x2dd'))
  })

  test('67 units are installed with one call each', async ({ rig: { driver } }) => {
    const names = Array.from({ length: 67 }, (_, index) => `n${index}.service`)
    await driver.install(names.map((name) => ({ name, content: SLEEPER })))
    await driver.start(names)
    const all = async () =>
      [...(await driver.observe(names)).values()].every(({ activeState }) => activeState === 'active')
    await until(all, { what: '67 active units', timeoutMs: 10_000 })
  })
}

/** Content that logs `word` if it is the one in effect. */
function printing(word: string): string {
  return `[Service]\nExecStart=\nExecStart=/bin/sh -c 'echo says ${word}; ${LINGER}'\n`
}

function dropInTests(test: Suite): void {
  test('drop-ins override the file in name order, and all are reported as installed', async ({ rig: { driver } }) => {
    const name = freshName()
    const dropIns = [
      { name: '20-b.conf', content: printing('twenty') },
      { name: '10-a.conf', content: printing('ten') },
    ]
    assert.equal(await driver.install([{ name, content: printing('file'), dropIns }]), [{ name }])
    await driver.start([name])
    await untilLine(driver, name, 'says twenty')
    assert.equal((await driver.installed()).get(name), {
      name,
      content: printing('file'),
      dropIns: dropIns.toReversed(),
    })
  })

  test('changing or removing a drop-in of a running unit takes effect at the next restart', async ({
    rig: { driver },
  }) => {
    const name = freshName()
    const content = printing('file')
    const next = async (dropIns: UnitFile['dropIns'], line: string) => {
      assert.equal(await driver.install([{ name, content, ...(dropIns && { dropIns }) }]), [{ name }])
      assert.equal(await driver.restart([name]), [{ name }])
      await untilLine(driver, name, line)
    }
    await next([{ name: 'a.conf', content: printing('one') }], 'says one')
    await next([{ name: 'a.conf', content: printing('two') }], 'says two')
    await next([{ name: 'b.conf', content: printing('three') }], 'says three')
    await next(undefined, 'says file')
    assert.equal((await driver.installed()).get(name), { name, content })
  })

  test('drop-ins are removed with their unit', async ({ rig: { driver } }) => {
    const name = freshName()
    await driver.install([
      { name, content: printing('old'), dropIns: [{ name: 'a.conf', content: printing('drop-in') }] },
    ])
    await driver.remove([name])
    await launch(driver, name, printing('new'))
    assert.match((await untilLine(driver, name, 'says new')).message, 'new')
  })

  test('a drop-in name that escapes its directory is rejected', async ({ rig: { driver } }) => {
    for (const wrong of ['../../evil.conf', '.hidden.conf', 'a', 'a b.conf', '']) {
      const dropIns = [{ name: wrong, content: printing('evil') }]
      const [outcome] = await driver.install([{ name: 'a.service', content: SLEEPER, dropIns }])
      assert.match(outcome?.refused ?? '', 'is not a valid drop-in name')
    }
    assert.is((await driver.installed()).size, 0)
  })
}

function failureTests(test: Suite): void {
  test('a killed service with Restart=always is reported and restarts within a second', async ({ rig }) => {
    const { mainPID } = await launch(rig.driver, 'a.service', `${SLEEPER}Restart=always\nRestartSec=100ms\n`)
    const stopping = new AbortController()
    await hintAfter(rig.driver, 'a.service', stopping.signal, () => rig.kill(mainPID, 'SIGKILL'))
    const again = await until(
      async () => {
        const unit = await observe(rig.driver, 'a.service')
        return unit.activeState === 'active' && unit.mainPID !== mainPID && unit
      },
      { what: 'the restart', timeoutMs: 1000 },
    )
    stopping.abort()
    assert.is((again as ObservedUnit).restarts, 1)
  })

  test('a killed service without Restart= fails with the signal', async ({ rig }) => {
    const { mainPID } = await launch(rig.driver, 'a.service', SLEEPER)
    rig.kill(mainPID, 'SIGKILL')
    const unit = await seen(rig.driver, 'a.service', 'failed')
    assert.equal([unit.result, unit.exitStatus, unit.mainPID], ['signal', 9, 0])
  })

  test('a missing program is exit status 203, and the explanation names it and the reason', async ({
    rig: { driver },
  }) => {
    await put(driver, 'a.service', '[Service]\nExecStart=/no/such --option\n')
    await driver.start(['a.service'])
    const unit = await seen(driver, 'a.service', 'failed')
    assert.equal([unit.result, unit.exitStatus], ['exit-code', 203])
    assert.match(await driver.explain('a.service'), /203\/EXEC.*\/no\/such: No such file or directory/s)
  })

  test('a failing program reports its exit status and can be started again', async ({ rig: { driver } }) => {
    await put(driver, 'a.service', "[Service]\nExecStart=/bin/sh -c 'exit 7'\n")
    await driver.start(['a.service'])
    const unit = await seen(driver, 'a.service', 'failed')
    assert.equal([unit.result, unit.exitStatus, unit.subState], ['exit-code', 7, 'failed'])
    assert.match(await driver.explain('a.service'), /status 7/)
    assert.equal(await driver.start(['a.service']), [{ name: 'a.service' }])
  })

  test('a service that fails repeatedly ends in start-limit-hit', async ({ rig: { driver } }) => {
    await put(driver, 'a.service', '[Service]\nExecStart=/bin/false\nRestart=always\nRestartSec=0\n')
    await driver.start(['a.service'])
    const unit = await seen(driver, 'a.service', 'failed')
    assert.is(unit.restarts, 5)
    assert.match(await driver.explain('a.service'), /repeated too quickly/)
  })
}

function refusalTests(test: Suite): void {
  test('an invalid unit is rejected with a message, and a valid one is still accepted', async ({ rig: { driver } }) => {
    const files = [
      { name: 'bad.service', content: '[Service]\nRestart=always\n' },
      { name: 'good.service', content: SLEEPER },
    ]
    await driver.install(files)
    const [bad, good] = await driver.start(['bad.service', 'good.service'])
    assert.match(bad?.refused ?? '', 'Unit bad.service has a bad unit file setting.')
    assert.equal(good, { name: 'good.service' })
    assert.is((await observe(driver, 'bad.service')).loadState, 'bad-setting')
    assert.match(await driver.explain('bad.service'), /no ExecStart=/)
    await seen(driver, 'good.service', 'active')
  })

  test('a file that cannot be loaded does not replace the installed one', async ({ rig: { driver } }) => {
    const { mainPID } = await launch(driver, 'a.service', SLEEPER)
    const bad = { name: 'a.service', content: `${SLEEPER}ExecStart=/bin/true\n` }
    const [refused, other] = await driver.install([bad, { name: 'b.service', content: SLEEPER }])
    assert.match(refused?.refused ?? '', /a\.service has a bad unit file setting.*ExecStart=/)
    assert.equal(other, { name: 'b.service' })
    assert.is((await driver.installed()).get('a.service')?.content, SLEEPER)
    const { loadState, mainPID: after } = await observe(driver, 'a.service')
    assert.equal([loadState, after], ['loaded', mainPID])
    await put(driver, 'a.service', `${SLEEPER}Restart=always\n`)
  })

  test('a corrected unit starts', async ({ rig: { driver } }) => {
    await put(driver, 'a.service', '[Service]\nRestart=always\n')
    assert.ok((await driver.start(['a.service']))[0]?.refused)
    await launch(driver, 'a.service', SLEEPER)
  })
}

function stubbornTests(test: Suite): void {
  test('a service that ignores the stop signal is killed and fails with a timeout', async ({ rig }) => {
    const name = freshName()
    const stubborn = `[Service]\nExecStart=/bin/sh -c 'trap "" TERM; echo deaf; sleep 1000'\nTimeoutStopSec=300ms\n`
    const { mainPID } = await launch(rig.driver, name, stubborn)
    await untilLine(rig.driver, name, 'deaf')
    await rig.driver.stop([name])
    const unit = await seen(rig.driver, name, 'failed')
    assert.is(unit.result, 'timeout')
    assert.not(rig.isAlive(mainPID))
  })
}

function persistenceTests(test: Suite): void {
  test('units keep running when the driver closes, and the next driver finds them unchanged', async ({ rig }) => {
    if (!rig.reopen) return
    const before = await launch(rig.driver, 'a.service', `${SLEEPER}Restart=always\nRestartSec=100ms\n`)
    const driver = await rig.reopen()
    const after = await seen(driver, 'a.service', 'active')
    assert.is(after.mainPID, before.mainPID)
    assert.ok(rig.isAlive(before.mainPID))
    rig.kill(after.mainPID, 'SIGKILL')
    await until(async () => ![0, before.mainPID].includes((await observe(driver, 'a.service')).mainPID), {
      what: 'the restart',
    })
    await driver.close({ stopUnits: true })
    assert.not(rig.isAlive(before.mainPID))
  })
}

function removalTests(test: Suite): void {
  test('a removed unit is stopped and unloaded when the call returns', async ({ rig }) => {
    const { mainPID } = await launch(rig.driver, 'a.service', SLEEPER)
    assert.equal(await rig.driver.remove(['a.service']), [{ name: 'a.service' }])
    assert.not(rig.isAlive(mainPID))
    assert.is((await observe(rig.driver, 'a.service')).loadState, 'not-found')
    assert.is((await rig.driver.installed()).size, 0)
    assert.ok((await rig.driver.start(['a.service']))[0]?.refused)
  })

  test('removing a failed unit clears its failure', async ({ rig: { driver } }) => {
    await put(driver, 'a.service', '[Service]\nExecStart=/bin/false\n')
    await driver.start(['a.service'])
    await seen(driver, 'a.service', 'failed')
    await driver.remove(['a.service'])
    assert.equal([(await observe(driver, 'a.service')).loadState, await driver.explain('a.service')], ['not-found', ''])
    await put(driver, 'a.service', SLEEPER)
    assert.is((await observe(driver, 'a.service')).activeState, 'inactive')
  })

  test('removing an unknown unit or a template succeeds', async ({ rig: { driver } }) => {
    await put(driver, 't@.service', SLEEPER)
    assert.equal(await driver.remove(['never.service', 't@.service']), [
      { name: 'never.service' },
      { name: 't@.service' },
    ])
    assert.is((await driver.installed()).size, 0)
  })

  test('closing with stopUnits leaves nothing', async ({ rig }) => {
    const { mainPID } = await launch(rig.driver, 'a.service', SLEEPER)
    await rig.driver.close({ stopUnits: true })
    assert.not(rig.isAlive(mainPID))
    assert.is((await rig.driver.installed()).size, 0)
  })
}

function observationTests(test: Suite): void {
  test('unknown, malicious and template names are not found and do not affect other units', async ({
    rig: { driver },
  }) => {
    await launch(driver, 'a.service', SLEEPER)
    await put(driver, 't@.service', SLEEPER)
    const odd = ['nobody.service', '../../etc/passwd', 't@.service', '', 'no-type', 'a b.service']
    const units = await driver.observe(['a.service', ...odd])
    assert.is(units.get('a.service')?.activeState, 'active')
    assert.equal(
      odd.map((name) => units.get(name)?.loadState),
      odd.map(() => 'not-found'),
    )
    const outcomes = await driver.install([{ name: '../evil.service', content: SLEEPER }])
    assert.ok(outcomes[0]?.refused)
    assert.ok((await driver.start(['t@.service']))[0]?.refused)
  })

  test('the first notification requests a resync, and later ones name changed units', async ({ rig: { driver } }) => {
    const stopping = new AbortController()
    const hints = driver.changes(stopping.signal)[Symbol.asyncIterator]()
    assert.equal((await hints.next()).value, [''])
    await put(driver, 'a.service', SLEEPER)
    await driver.start(['a.service'])
    const names = new Set<string>()
    while (!names.has('a.service')) for (const hint of (await hints.next()).value ?? []) names.add(hint)
    stopping.abort()
    while (!(await hints.next()).done);
  })

  test('usage is reported for running units only', async ({ rig: { driver } }) => {
    await launch(driver, 'a.service', SLEEPER)
    await put(driver, 'rests.service', SLEEPER)
    const usage = await driver.usage()
    assert.equal([...usage.keys()], ['a.service'])
    const { cpuNs = -1, tasks = 1 } = usage.get('a.service') ?? {}
    assert.ok(cpuNs >= 0)
    assert.is(tasks, 1)
  })

  test('a healthy unit has no failure explanation', async ({ rig: { driver } }) => {
    await launch(driver, 'a.service', SLEEPER)
    assert.is(await driver.explain('a.service'), '')
    assert.is(await driver.explain('nobody.service'), '')
  })
}

function restTests(test: Suite): void {
  test('observing inactive units emits no notifications, so the observe loop settles', async ({ rig: { driver } }) => {
    const resting = ['loaded.service', 'done.service', 'bad.service', 'nobody.service']
    await put(driver, 'loaded.service', SLEEPER)
    await put(driver, 'bad.service', '[Service]\nRestart=always\n')
    await put(driver, 'done.service', '[Service]\nType=oneshot\nExecStart=/bin/true\n')
    await driver.start(['done.service'])
    const stopping = new AbortController()
    const hints = driver.changes(stopping.signal)[Symbol.asyncIterator]()
    const isSilent = async () => {
      await driver.observe(resting)
      const names = new Set<string>()
      // Hints caused by the observation arrive before those of later actions.
      const later = freshName()
      await launch(driver, later, oneshot('/bin/true'))
      while (!names.has(later) && !names.has('')) for (const hint of (await hints.next()).value ?? []) names.add(hint)
      return !['', ...resting].some((name) => names.has(name))
    }
    await until(isSilent, { what: 'no hint about units at rest' })
    stopping.abort()
  })
}

function journalTests(test: Suite): void {
  const talker = `[Service]\nExecStart=/bin/sh -c 'echo one; echo two; echo three; ${LINGER}'\n`

  test("the journal has a unit's output in order, and reading resumes after a cursor", async ({ rig: { driver } }) => {
    const talkerName = freshName()
    const before = Date.now() * 1000
    await launch(driver, talkerName, talker)
    const three = await untilLine(driver, talkerName, 'three')
    const lines = await readAll(driver, talkerName)
    const printed = lines.filter(({ message }) => ['one', 'two', 'three'].includes(message))
    assert.equal(
      printed.map(({ message }) => message),
      ['one', 'two', 'three'],
    )
    assert.ok(three.timestampUs > before - 1_000_000 && three.timestampUs < Date.now() * 1000 + 1_000_000)
    const rest = await readAll(driver, talkerName, { after: printed[0]?.cursor ?? '' })
    assert.equal(
      rest.map(({ message }) => message).filter((message) => /^(one|two|three)$/.test(message)),
      ['two', 'three'],
    )
    assert.is((await readAll(driver, talkerName, { lines: 1 })).length, 1)
  })

  test('following the journal yields lines as they are written and stops when aborted', async ({ rig: { driver } }) => {
    const talkerName = freshName()
    const stopping = new AbortController()
    await put(driver, talkerName, talker)
    const following = firstLine(driver, talkerName, 'three', stopping)
    await delay(50)
    await driver.start([talkerName])
    assert.is((await following).message, 'three')
  })
}

/** The journal outlives units, so a reused name would show earlier output. */
function freshName(): string {
  return `talker-${randomUUID()}.service`
}

async function readAll(
  driver: UnitDriver,
  name: string,
  options: { after?: string; lines?: number } = {},
): Promise<LogLine[]> {
  const lines: LogLine[] = []
  for await (const line of driver.journal(name, { ...options, signal: AbortSignal.timeout(WORK_LIMIT_MS) }))
    lines.push(line)
  return lines
}

function untilLine(driver: UnitDriver, name: string, message: string): Promise<LogLine> {
  const find = async () => (await readAll(driver, name)).find((line) => line.message === message)
  return until(find, { what: `'${message}' in the journal of ${name}` })
}

async function firstLine(
  driver: UnitDriver,
  name: string,
  message: string,
  stopping: AbortController,
): Promise<LogLine> {
  const timer = setTimeout(() => stopping.abort(), WORK_LIMIT_MS)
  let found: LogLine | undefined
  for await (const line of driver.journal(name, { follow: true, signal: stopping.signal })) {
    if (line.message !== message) continue
    found = line
    stopping.abort()
  }
  clearTimeout(timer)
  assert.ok(found, `'${message}' was not followed`)
  return found as LogLine
}

/** Calls `act` after the initial resync of the subscription, and waits for a hint that names the unit. */
async function hintAfter(driver: UnitDriver, name: string, signal: AbortSignal, act: () => void): Promise<void> {
  let hasActed = false
  for await (const names of driver.changes(signal)) {
    if (hasActed && names.includes(name)) return
    if (!hasActed) act()
    hasActed = true
  }
}
