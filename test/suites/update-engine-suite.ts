/** Contract tests for two-slot update engines (node-agent/update/engine.ts), which stage and boot releases. */
import * as assert from 'uvu/assert'
import {
  type EngineStatus,
  type RefusalReason,
  type ReleaseFile,
  type UpdateEngine,
  UpdateRefusedError,
} from '../../node-agent/update/engine.ts'
import { type Requirement, suiteOf } from '../support/requirements.ts'

/** A machine that runs 1.0 and has nothing in its spare slot. */
export interface UpdateEngineRig {
  /** The engine of the current boot. */
  readonly engine: UpdateEngine
  release(version: string): Promise<ReleaseFile>
  /** Files that this engine must reject, with the expected reason. */
  refused(): Promise<readonly { readonly file: ReleaseFile; readonly reason: RefusalReason }[]>
  /** Ends the boot as a power cut would, and waits for the next one. */
  reboot(): Promise<void>
  close(): Promise<void>
}

interface Options {
  readonly needs?: readonly Requirement[]
  readonly open: () => Promise<UpdateEngineRig>
}

const { signal } = new AbortController()
const ignore = (): void => {}

async function stage({ engine, release }: UpdateEngineRig, version: string): Promise<void> {
  await engine.stage(await release(version), ignore, signal)
}

/** Describes the running release and the one that boots next. */
async function observe({ engine }: UpdateEngineRig): Promise<{ runs: string; next: string | undefined }> {
  const { version, slots }: EngineStatus = await engine.inspect(signal)
  assert.is(slots.filter(({ isBooted }) => isBooted).length, 1, 'one slot is booted')
  return { runs: version, next: slots.find(({ isNext }) => isNext)?.version }
}

export function updateEngineSuite(name: string, { needs = [], open }: Options): void {
  const test = suiteOf<{ rig: UpdateEngineRig }>(`update engine: ${name}`, {
    needs,
    context: {} as { rig: UpdateEngineRig },
  })
  test.before.each(async (context) => {
    context.rig = await open()
  })
  test.after.each(({ rig }) => rig.close())
  stagingTests(test)
  bootTests(test)
  test.run()
}

type Suite = ReturnType<typeof suiteOf<{ rig: UpdateEngineRig }>>

function stagingTests(test: Suite): void {
  test('a staged release is not booted until it is activated', async ({ rig }) => {
    const percents: number[] = []
    await rig.engine.stage(await rig.release('2.0'), (percent) => percents.push(percent), signal)
    assert.is(percents.at(-1), 100)
    const spare = (await rig.engine.inspect(signal)).slots.find(({ isBooted }) => !isBooted)
    assert.equal([spare?.version, spare?.isNext], ['2.0', false])
    await rig.reboot()
    assert.is((await observe(rig)).runs, '1.0')
  })

  test('an unacceptable release is rejected, and nothing changes', async ({ rig }) => {
    await stage(rig, '2.0')
    for (const { file, reason } of await rig.refused()) {
      const error = await rig.engine.stage(file, ignore, signal).catch((thrown: unknown) => thrown)
      assert.instance(error, UpdateRefusedError, reason)
      assert.is((error as UpdateRefusedError).reason, reason)
    }
    await rig.reboot()
    assert.is((await observe(rig)).runs, '1.0')
  })

  test('a release can be staged again after staging fails', async ({ rig }) => {
    const stopped = AbortSignal.abort(new Error('stopped'))
    assert.instance(await rig.engine.stage(await rig.release('2.0'), ignore, stopped).catch((e: unknown) => e), Error)
    await stage(rig, '2.0')
    await rig.engine.activate(3, signal)
    await rig.reboot()
    assert.is((await observe(rig)).runs, '2.0')
  })
}

function bootTests(test: Suite): void {
  test('an activated release is booted next, and stays once it is confirmed', async ({ rig }) => {
    await stage(rig, '2.0')
    await rig.engine.activate(3, signal)
    await rig.engine.activate(3, signal)
    assert.equal(await observe(rig), { runs: '1.0', next: '2.0' })
    await rig.reboot()
    await rig.engine.confirm(signal)
    for (let boots = 0; boots < 2; boots++) await rig.reboot()
    assert.equal(await observe(rig), { runs: '2.0', next: '2.0' })
  })

  test('an unconfirmed release is abandoned when its boot attempts are used up', async ({ rig }) => {
    await stage(rig, '2.0')
    await rig.engine.activate(2, signal)
    const seen: string[] = []
    for (let boots = 0; boots < 3; boots++) {
      await rig.reboot()
      seen.push((await observe(rig)).runs)
    }
    assert.equal(seen, ['2.0', '2.0', '1.0'])
  })

  test('a rejected release is not booted, and can be activated later', async ({ rig }) => {
    await stage(rig, '2.0')
    await rig.engine.activate(3, signal)
    await rig.engine.reject(signal)
    assert.equal(await observe(rig), { runs: '1.0', next: '1.0' })
    await rig.reboot()
    assert.is((await observe(rig)).runs, '1.0')
    await rig.engine.activate(3, signal)
    await rig.reboot()
    assert.is((await observe(rig)).runs, '2.0')
  })

  test('a rollback boots the previous release and stays on it', async ({ rig }) => {
    await stage(rig, '2.0')
    await rig.engine.activate(3, signal)
    await rig.reboot()
    await rig.engine.confirm(signal)
    await rig.engine.rollBack(signal)
    assert.equal(await observe(rig), { runs: '2.0', next: '1.0' })
    await rig.reboot()
    await rig.engine.confirm(signal)
    await rig.reboot()
    assert.equal(await observe(rig), { runs: '1.0', next: '1.0' })
  })
}
