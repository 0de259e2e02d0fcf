/** The quickstart with only the flotilla CLI, on three machines with their own systemd. */
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { Unit } from '../../crds/unit/unit.ts'
import { parseTableRows } from '../support/clients/expect-kubectl.ts'
import { followQuickStart } from '../support/clients/quick-start.ts'
import { flotilla, type Product, QUICKSTART, startFlotilla } from '../support/processes/product.ts'
import { scenario } from '../support/scenario.ts'
import { until } from '../support/until.ts'

let product: Product
const steps: (readonly [title: string, run: () => Promise<void>])[] = []
const step = (title: string, run: () => Promise<void>) => void steps.push([title, run])

/** Returns the command's output, or rejects with its error message. */
async function run(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await flotilla(args, product)
  if (code !== 0) throw new Error(`flotilla ${args.join(' ')} exited with ${code}: ${stderr}${stdout}`)
  return stdout.trim()
}

async function holderOf(unit: string): Promise<string> {
  return (await product.admin.get(Unit, unit)).status?.machineName ?? ''
}

step('get machines shows three Ready machines', async () => {
  const rows = parseTableRows(await run('get', 'machines'))
  assert.equal(
    rows.map(({ name, ready }) => `${name} ${ready}`),
    ['m1 True', 'm2 True', 'm3 True'],
  )
})

step('watch units shows the applied quickstart going active', async () => {
  await using watch = await startFlotilla(['watch', 'units'], product.kubeconfig)
  assert.is((await run('apply', '-f', QUICKSTART)).match(/created/g)?.length, 8)
  await watch.waitForLine(/^web\.service +launched +m\d +active +running/)
  await watch.waitForLine(/^greeter\.socket +launched +m\d +active +listening/)
  assert.match(await run('apply', '-f', QUICKSTART), /^(\S+ unchanged\n?){8}$/)
})

step('status briefly reports a healthy fleet', async () => {
  const text = await until(
    async () => {
      const output = await run('status')
      return output.includes('no problems found') && output
    },
    { what: 'nothing wrong' },
  )
  assert.match(text, /Machines +3: 3 ready/)
  assert.match(text, /Units +8: /)
})

step('exec runs a command on a machine and ends with its exit code', async () => {
  assert.is(await run('exec', 'm2', '--', 'hostname'), 'm2')
  const ended = await flotilla(['exec', 'm3', '--', 'sh', '-c', 'echo out; echo err >&2; exit 7'], product)
  assert.equal([ended.code, ended.stdout, ended.stderr], [7, 'out\n', 'err\n'])
})

step('exec passes its arguments unchanged', async () => {
  const words = ['$HOME', `a\${HOME}b`, '$$', '$', '%n', '%%']
  assert.is(await run('exec', 'm2', '--', 'echo', ...words), words.join(' '))
})

step('journal -f shows past output and follows new output', async () => {
  await using journal = await startFlotilla(['journal', 'web.service', '-f'], product.kubeconfig)
  await journal.waitForLine(/listening on http:/)
  const get = 'exec 3<>/dev/tcp/127.0.0.1/8080; printf "GET /seen HTTP/1.0\\r\\n\\r\\n" >&3; cat <&3'
  assert.match(await run('exec', 'unit/web.service', '--', 'bash', '-c', get), /hello from the fleet/)
  await journal.waitForLine(/request: GET \/seen/)
})

step('status reports a rejected unit, and "why" explains it', async () => {
  const content = '[Service]\nExecStart=/no/such/program\n'
  const unit = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name: 'gone.service' }, spec: { content } }
  const applied = await flotilla(['apply', '-f', '-'], { ...product, input: JSON.stringify(unit) })
  assert.match(applied.stdout, /gone\.service created/)
  // Until it fails, the unit is listed as in progress, which has no command.
  const isReported = async () => (await run('status')).includes('flotilla why unit/gone.service')
  await until(isReported, { what: 'status to report it as a problem' })
  assert.match(await run('why', 'unit/gone.service'), /no\/such\/program/)
  await run('delete', 'unit', 'gone.service')
  await until(async () => (await run('status')).includes('no problems found'), { what: 'the end of the problem' })
})

step('delete stops the units and removes their files', async () => {
  const machine = await holderOf('web.service')
  await run('delete', '-f', QUICKSTART)
  assert.is(parseTableRows(await run('get', 'units')).filter(({ name }) => name?.includes('.')).length, 0)
  const script = [
    'exec',
    machine,
    '--',
    'sh',
    '-c',
    'systemctl is-active web.service; find /run/systemd -name web.service',
  ]
  const left = async () => (await flotilla(script, product)).stdout.trim() === 'inactive'
  await until(left, { what: 'nothing of web.service to be left' })
})

step("the README's quick start leads to a page that this host can open", async () => {
  const url = await followQuickStart(product)
  assert.match(url, 'http://10.77.')
  assert.match(await (await fetch(url)).text(), /hello from the fleet/)
  await run('delete', 'unit', 'web.service')
})

/** Declares the tests. They need a running instance without units. */
export function registerCliTests(test: Test, running: () => Product): void {
  const declare = scenario(test)
  for (const [title, run] of steps)
    declare(`${title} (no kubectl)`, () => {
      product = running()
      return run()
    })
}
