// deadline: 60 s

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type CommandOptions, type CommandResult, runCommand, startCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'
import { openBreakableEndpoint } from './breakable-endpoint.ts'

const test = suite('the command, with a machine')
let fleet: ControlPlane

const flotilla = (args: string, options: CommandOptions = {}): Promise<CommandResult> =>
  runCommand(args.split(' '), { kubeconfig: fleet.kubeconfig, ...options })

async function apply(name: string, script: string, extra = {}): Promise<void> {
  const content = `[Service]\nExecStart=/bin/sh -c '${script}'\n`
  const unit = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec: { content, ...extra } }
  const { code, stderr } = await flotilla('apply -f -', { stdin: JSON.stringify(unit) })
  assert.is(code, 0, stderr)
}

function becomes(name: string, reason: string) {
  return until(
    async () => {
      const unit = await fleet.admin.get(Unit, name)
      const active = unit.status?.conditions?.find(({ type }) => type === 'Active')
      return active?.reason === reason ? unit : undefined
    },
    { what: `${name} to be ${reason}`, timeoutMs: 15_000 },
  )
}

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
  await apply('ticks.service', 'i=0; while :; do i=$((i+1)); echo tick $i; sleep 0.05; done')
  await apply('broken.service', 'echo no such luck; exit 7')
  await Promise.all([becomes('ticks.service', 'Running'), becomes('broken.service', 'Failed')])
})

test.after(() => fleet[Symbol.asyncDispose]())

test('status summarizes the fleet and lists problems with a command for details', async () => {
  const { code, stdout } = await flotilla('status')
  assert.is(code, 0)
  assert.match(stdout, /^Server {4}https:\/\/127\.0\.0\.1:\d+ \(v/m)
  assert.match(stdout, /^Machines {2}1: 1 ready$/m)
  assert.match(stdout, /^Units {5}2: .*1 active/m)
  assert.match(
    stdout,
    /unit\/broken\.service: exit-code: .*status=7\n {2}\| no such luck\n(?:.*\n)? {2}flotilla why unit\/broken\.service/,
  )
  const summary = JSON.parse((await flotilla('status -o json')).stdout)
  assert.equal(summary.machines, { total: 1, ready: 1, cordoned: 0 })
})

test('top shows the busiest first, and how much of a machine is in use', async () => {
  await apply('burns.service', 'while :; do timeout 0.05 yes >/dev/null; sleep 0.2; done')
  const busiest = await until(
    async () => {
      const { stdout } = await flotilla('top units')
      return /^NAME +MACHINE +CPU +MEMORY +TASKS\nburns\.service +m1 +([1-9]\d*)m +\d+Mi +[1-9]\d*\n/.exec(stdout)
    },
    { what: 'the busy unit above the others', timeoutMs: 15_000 },
  )
  assert.ok(Number(busiest[1]) < 1_000, busiest[0])
  assert.match((await flotilla('top')).stdout, /^NAME +CPU +CPU% +MEMORY +MEMORY%\nm1 +\d+m +\d+% +\d+Mi +\d+%\n$/)
  const [first, ...others] = JSON.parse((await flotilla('top units --sort-by name -o json')).stdout)
  assert.equal(
    [first, ...others].map(({ name }) => name),
    ['burns.service', 'ticks.service'],
  )
  assert.equal(Object.keys(first), ['name', 'machine', 'cpu', 'memoryBytes', 'tasks'])
  assert.match((await flotilla('top disks')).stderr, /cannot show usage of "disks"; use machines, units or pods/)
  await flotilla('delete unit burns.service')
})

test('the status of a unit shows its state, machine, process and newest lines', async () => {
  await until(async () => (await flotilla('journal ticks')).stdout.split('\n').length > 3, { what: 'three lines' })
  const { stdout } = await flotilla('status ticks -n 3')
  assert.match(stdout, /^● ticks\.service$/m)
  assert.match(stdout, /Active: active \(running\) since .* ago$/m)
  assert.match(stdout, /Machine: m1$/m)
  assert.match(stdout, /Main PID: \d+$/m)
  assert.match(stdout, /(\n\w{3} \d\d \d\d:\d\d:\d\d m1 \S+: tick \d+){3}/)
  const { unit, log } = JSON.parse((await flotilla('status ticks -o json')).stdout)
  assert.is(unit.metadata.name, 'ticks.service')
  assert.ok(log.length > 0)
})

test('why prints the reason, the Events and the next step', async () => {
  const failed = await flotilla('why broken')
  assert.match(failed.stdout, /^unit\/broken\.service has failed on m1\n {2}Failed: exit-code: .*status=7\n/)
  assert.match(failed.stdout, /Next\n {2}flotilla journal broken\.service -n 50\n/)
  await until(async () => /UnitFailed/.test((await flotilla('why unit/broken.service')).stdout), { what: 'the event' })
  assert.match((await flotilla('why unit/ticks.service')).stdout, /^unit\/ticks\.service runs on m1\n/)
  assert.match((await flotilla('why machine/m1')).stdout, /^machine\/m1 is ready\n/)
  const missing = await flotilla('why nothing')
  assert.is(missing.code, 1)
  assert.is(missing.stderr, 'Error from server (NotFound): units.flotilla.dev "nothing.service" not found\n')
})

test('why names each machine that cannot take a unit', async () => {
  await apply('nowhere.service', 'true', { placement: { machineID: 'f'.repeat(32) } })
  const response = await until(
    async () => {
      const { stdout } = await flotilla('why nowhere')
      return stdout.includes('machines are available') ? stdout : undefined
    },
    { what: 'the scheduler to explain' },
  )
  assert.match(
    response,
    /^unit\/nowhere\.service does not run: it is not scheduled\n {2}0 of 1 machines are available\n {4}m1: /,
  )
  assert.is((await flotilla('delete unit nowhere.service')).code, 0)
})

test('journal prints the newest lines in three output formats', async () => {
  // The unit has exited, so nothing is logged between our line count and the command's.
  const short = await flotilla('journal broken -n 2')
  assert.match(short.stdout, /^(\w{3} \d\d \d\d:\d\d:\d\d m1 \S+: .+\n){2}$/)
  const [, message] = (await flotilla('journal broken -o cat')).stdout.split('\n')
  assert.ok(short.stdout.includes(message ?? 'no second line'))
  const [line] = (await flotilla('journal broken -n 1 -o json')).stdout.split('\n')
  assert.is(JSON.parse(line ?? '').machine, 'm1')
  assert.is((await flotilla('journal ticks --since 2100-01-01')).stdout, '')
  assert.match((await flotilla('journal ticks -n many')).stderr, /^error: "ticks" names a unit .* namespace "many"/)
  assert.match((await flotilla('journal ticks --tail many')).stderr, /^error: --tail takes a whole number or "all"/)
})

test('journal -f streams new lines and exits quietly on Ctrl-C', async () => {
  const journal = startCommand(['journal', '-f', 'ticks', '-o', 'cat'], { kubeconfig: fleet.kubeconfig })
  await until(() => journal.lines().length > 20, { what: 'new lines' })
  const { code, stderr } = await journal.interrupt()
  assert.is(code, 0)
  assert.is(stderr, '')
  assertConsecutive(journal.lines())
})

function assertConsecutive(lines: readonly string[]): void {
  const numbers = lines.map((line) => Number(line.replace('tick ', '')))
  const first = numbers[0] ?? 0
  assert.equal(
    numbers,
    numbers.map((_, at) => first + at),
  )
}

test('journal -f neither loses nor repeats lines across disconnects', async () => {
  const endpoint = await openBreakableEndpoint(fleet.kubeconfig)
  const journal = startCommand(['journal', '-f', 'ticks', '-o', 'cat'], { kubeconfig: endpoint.kubeconfig })
  for (let cuts = 0; cuts < 4; cuts++) {
    const before = journal.lines().length
    await until(() => journal.lines().length > before + 5, { what: `lines after cut ${cuts}` })
    endpoint.cut()
  }
  const seen = journal.lines().length
  await until(() => journal.lines().length > seen + 5, { what: 'lines after the last cut' })
  assert.is((await journal.interrupt()).code, 0)
  await endpoint.close()
  assertConsecutive(journal.lines())
})

test('journal -f follows a unit that moves and exits when it is deleted', async () => {
  const second = await fleet.startMachine('m2')
  await apply('mover.service', 'while :; do echo here; sleep 0.05; done')
  const { spec } = await becomes('mover.service', 'Running')
  const [from, to] = spec.machineName === 'm1' ? ['m1', 'm2'] : ['m2', 'm1']
  const journal = startCommand(['journal', '-f', 'mover'], { kubeconfig: fleet.kubeconfig })
  await journal.waitForOutput(new RegExp(` ${from} sh.*: here`))
  await fleet.admin.patch(Unit, 'mover.service', { type: 'merge', body: { spec: { machineName: to } } })
  // If reading starts before the log file exists, the process driver labels lines with the unit's name.
  await journal.waitForOutput(new RegExp(` ${to} (sh|mover).*: here`), { timeoutMs: 15_000 })
  await journal.waitForOutput(new RegExp(`-- mover.service moved from ${from} to ${to} --`))
  await fleet.admin.delete(Unit, 'mover.service')
  const { code, stderr } = await journal.ended
  assert.is(code, 0)
  assert.match(stderr, /-- the unit was deleted --/)
  await second.stop()
})

test('restart, kill, stop and start act on the unit, and cat prints its file', async () => {
  await apply('hands.service', 'trap "echo got it" USR1; echo trap set; while :; do sleep 0.05; done')
  const { status } = await becomes('hands.service', 'Running')
  const pid = status?.systemd?.mainPID
  // A shell is running before it has set its trap, and until then the signal terminates it.
  const traps = async () => (await flotilla('journal hands -o cat')).stdout.match(/^trap set$/gm)?.length
  await until(async () => (await traps()) === 1, { what: 'the trap' })
  const restarted = await flotilla('restart hands')
  await until(async () => (await traps()) === 2, { what: 'the trap of the new process' })
  assert.match(restarted.stdout, new RegExp(`^hands\\.service restarted on m\\d: active .*, process ${pid} -> \\d+\n$`))
  assert.match(
    (await flotilla('reload hands')).stderr,
    /^hands\.service was not reloaded on m\d: Job type reload is not applicable for unit hands\.service\./,
  )
  assert.is((await flotilla('kill hands -s USR1 --kill-who main')).code, 0)
  await until(async () => (await flotilla('journal hands -o cat')).stdout.includes('got it'), { what: 'the answer' })
  assert.match((await flotilla('kill hands -s LOUD')).stderr, /unknown signal LOUD/)
  assert.match((await flotilla('cat hands')).stdout, /^# hands\.service\n\[Service\]\nExecStart=/)
  assert.is((await flotilla('stop hands')).stdout, `hands.service is loaded on ${status?.machineName}\n`)
  assert.is((await flotilla('status hands')).code, 3)
  assert.match((await flotilla('restart hands')).stderr, /is not launched .*: flotilla start hands\.service/)
  assert.is((await flotilla('start hands')).stdout, `hands.service runs on ${status?.machineName}\n`)
  const explain = async () => (await flotilla('why hands')).stdout
  await until(async () => /RestartedByHand: restarted manually by "admin"/.test(await explain()), {
    what: 'why to tell',
  })
  assert.is((await flotilla('delete unit hands.service')).code, 0)
})

test('stop succeeds on a unit that has failed', async () => {
  await apply('gone.service', 'exit 3')
  const { status } = await becomes('gone.service', 'Failed')
  const { code, stdout } = await flotilla('stop gone')
  assert.equal([code, stdout], [0, `gone.service is loaded on ${status?.machineName}\n`])
  assert.is((await flotilla('delete unit gone.service')).code, 0)
})

test('exec passes output, errors, input and the exit code', async () => {
  const { code, stdout, stderr } = await runCommand(
    ['exec', '-i', 'm1', '--', 'sh', '-c', 'cat; echo oops >&2; exit 7'],
    { kubeconfig: fleet.kubeconfig, stdin: 'over the wire' },
  )
  assert.equal({ code, stdout, stderr }, { code: 7, stdout: 'over the wire', stderr: 'oops\n' })
  assert.is((await flotilla('exec unit/ticks.service -- true')).code, 0)
})

test('exec runs on each machine of a list, even after a failure', async () => {
  const run = (...words: string[]) => runCommand(['exec', ...words], { kubeconfig: fleet.kubeconfig })
  const repeated = await run('m1,m1', '--', 'echo', 'ran')
  assert.equal([repeated.code, repeated.stdout], [0, 'ran\n'])
  const partial = await run('missing,m1', '--', 'echo', 'ran')
  assert.equal([partial.code, partial.stdout], [1, 'ran\n'])
  assert.match(partial.stderr, 'error: missing:')
  assert.is((await run('m1,missing', '--', 'sh', '-c', 'exit 7')).code, 7)
  assert.match((await run('-i', 'm1,m2', '--', 'cat')).stderr, 'a single machine')
  assert.match((await run('m1,', 'm2', '--', 'true')).stderr, 'no spaces')
})

test('exec carries megabytes both ways unchanged', async () => {
  const text = 'All units of the fleet report.\n'.repeat(100_000)
  const { code, stdout } = await runCommand(['exec', '-i', 'm1', '--', 'cat'], {
    kubeconfig: fleet.kubeconfig,
    stdin: text,
  })
  assert.is(code, 0)
  assert.ok(stdout === text)
})

test('exec reports an invalid command or target', async () => {
  const noCommand = await flotilla('exec m1 -- /no/such/command')
  assert.is.not(noCommand.code, 0)
  const noMachine = await flotilla('exec m9 -- true')
  assert.is(noMachine.stderr, 'Error from server (NotFound): machines.flotilla.dev "m9" not found\n')
  assert.match((await flotilla('exec m1')).stderr, /^error: specify a command after --/)
  const terminal = await flotilla('exec -t m1 -- tty')
  assert.is(terminal.code, 0)
  assert.match(terminal.stdout, /^\/dev\/pts\/\d+\r\n$/)
})

test('Ctrl-C terminates exec and the remote command', async () => {
  const running = startCommand(['exec', 'm1', '--', 'sh', '-c', 'echo begun $$; exec sleep 300'], {
    kubeconfig: fleet.kubeconfig,
  })
  const [, pid] = await running.waitForOutput(/begun (\d+)/)
  assert.is((await running.interrupt()).code, 130)
  await until(() => !isAlive(Number(pid)), { what: 'the command to end' })
})

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    // ESRCH is the expected result.
    return false
  }
}

test.run()
