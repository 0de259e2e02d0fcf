/** The README's two commands, as an ordinary user runs them in a fresh clone. Each version of Node.js runs this suite. */
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { followQuickStartIn } from '../support/clients/quick-start.ts'
import { HOME, openWorkstation, type Workstation } from '../support/fresh-clone/workstation.ts'
import { NOBODY } from '../support/lab/host-sandbox.ts'
import { type NodeBuild, nodePath, suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const INSTALL_TIMEOUT_MS = 120_000
const NPM_TEST_TIMEOUT_MS = 400_000

async function outputOf(workstation: Workstation, script: string, timeoutMs?: number): Promise<string> {
  const { code, output } = await workstation.run(script, timeoutMs)
  // The prefix keeps the runner from taking the output of nested tests for this file's.
  if (code !== 0) throw new Error(`"${script}" exited with ${code}:\n${output.replaceAll(/^/gm, '| ')}`)
  return output.trim()
}

export function freshCloneSuite(build: NodeBuild): Test<Record<string, never>> {
  const test = suiteOf(`a fresh clone without root, on Node.js ${build}`, {
    needs: ['root', 'namespaces', 'iproute2', 'locales', `node ${build}`],
  })
  let workstation: Workstation
  const run = (script: string, timeoutMs?: number) => outputOf(workstation, script, timeoutMs)

  test.before(async () => {
    workstation = await openWorkstation(nodePath(build))
  })

  test.after(async () => {
    await workstation?.[Symbol.asyncDispose]()
  })

  test('the user has that Node.js, an empty home, and another time zone and locale', async () => {
    assert.is(await run('id -u'), String(NOBODY))
    assert.is(await run('ls -A "$HOME"'), '')
    assert.match(await run('node --version'), `v${Number.parseInt(build, 10)}.`)
    assert.is(await run('node -p "new Date(0).toLocaleString()"'), '1.1.1970, 12:45:00')
    assert.is(await run('locale decimal_point'), ',')
  })

  test('"npm run up" and the quick start lead to the web page, and Ctrl-C stops everything', async () => {
    await using up = await workstation.start(['npm', 'run', 'up'])
    const [, kubeconfig] = await up.waitForLine(/^ready: kubeconfig (.+)/, { timeoutMs: INSTALL_TIMEOUT_MS })
    assert.is(kubeconfig, `${HOME}/.local/share/flotilla/kubeconfig`)

    const url = await followQuickStartIn(workstation.run)
    assert.is(url, 'http://127.0.0.1:8080/')
    assert.is(await run(`curl --fail --silent --show-error ${url}`), 'hello from the fleet')

    // The next steps that `up` prints must work for this user too.
    const [exportCommand] = await up.waitForLine(/export KUBECONFIG=.+/)
    const [applyArguments] = await up.waitForLine(/(?<=kubectl )apply -f .+/)
    await run(`${exportCommand}\ndist/flotilla ${applyArguments} --wait`)

    // A terminal sends the signal to the whole process group.
    process.kill(-up.pid, 'SIGINT')
    const hasNoListeners = async () => (await run('ss --listening --tcp --no-header')) === ''
    await until(hasNoListeners, { what: 'the fleet and its web server to stop', timeoutMs: 20_000 })
  })

  test('"npm test" passes, and leaves the clone unchanged', async () => {
    const output = await run('npm test', NPM_TEST_TIMEOUT_MS)
    // CI runs these checks only here.
    for (const check of ['lint and format', 'types', 'types of the page']) assert.match(output, `  ok   ${check}  `)
    assert.match(output, /\b[1-9]\d{3,5} passed, 0 failed/)
    assert.is(await run('git status --porcelain'), '')
  })

  return test
}
