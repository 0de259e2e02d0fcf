// deadline: 60 s
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../crds/kubernetes/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Finished, runProcess, startProcess } from '../../support/processes/process.ts'
import { until } from '../../support/until.ts'

/** Runs the bundled CLI as separate processes. */
const test = suite('the command as a process')
const BUNDLE = join(import.meta.dirname, '../../../dist/flotilla.js')
let fleet: TestServer

const shell = (script: string): Promise<Finished> =>
  runProcess(['bash', '-c', script], {
    env: { KUBECONFIG: fleet.kubeconfig, FLOTILLA: BUNDLE, NODE: process.execPath },
  })

test.before(async () => {
  fleet = await startTestServer()
})
test.after(() => fleet[Symbol.asyncDispose]())

test('the help of every command has examples', async () => {
  for (const name of ['apply', 'get', 'delete', 'watch', 'status', 'journal', 'exec', 'why', 'completion']) {
    const { code, stdout } = await runProcess([process.execPath, BUNDLE, name, '--help'])
    assert.is(code, 0)
    assert.match(stdout, new RegExp(`^Usage: flotilla ${name}[ |].*\\n(.*\\n)*Examples:\\n  .*flotilla`))
  }
})

test('an option that a subcommand does not take is reported with its whole name', async () => {
  const { code, stderr } = await runProcess([process.execPath, BUNDLE, '-n', 'shop', 'token', 'list'])
  assert.is(code, 1)
  assert.match(stderr, 'flotilla token list takes no --namespace')
})

test('a closed output pipe is not an error', async () => {
  const { stdout, stderr } = await shell(
    '"$NODE" "$FLOTILLA" get namespaces -o yaml | true; "$NODE" "$FLOTILLA" get namespaces | head -1; echo $PIPESTATUS',
  )
  assert.match(stdout, /^NAME +STATUS +AGE\n0\n$/)
  assert.is(stderr, '')
})

test('a watch exits when its output pipe closes', async () => {
  let isOver = false
  const watching = shell('"$NODE" "$FLOTILLA" get namespaces -w | head -1').finally(() => {
    isOver = true
  })
  // As with any closed pipe, only the next write detects that the reader has exited.
  await until(() => isOver || touchNamespace(), { what: 'the watch to end', timeoutMs: 10_000 })
  const { code, stdout, stderr } = await watching
  assert.equal([code, stderr], [0, ''])
  assert.match(stdout, /^NAME/)
})

let touches = 0
async function touchNamespace(): Promise<false> {
  const body = { metadata: { labels: { touched: String(touches++) } } }
  await fleet.admin.patch(Namespace, 'default', { type: 'merge', body })
  return false
}

test('Ctrl-C ends a watch quietly', async () => {
  const watch = await startProcess([process.execPath, BUNDLE, 'watch', 'namespaces', '--kubeconfig', fleet.kubeconfig])
  await watch.waitForLine(/^default /)
  assert.equal(await watch.stop('SIGINT'), { code: 0, signal: null })
  assert.not.ok(watch.lines.some((line) => /error|abort/i.test(line)))
})

test('bash completes commands, options, kinds and names with the generated script', async () => {
  const completed = async (line: string): Promise<string[]> => {
    const { stdout, stderr } = await shell(`
      flotilla() { "$NODE" "$FLOTILLA" "$@"; }
      source <(flotilla completion bash)
      COMP_LINE='${line}' COMP_POINT=${line.length} COMP_WORDBREAKS=$' \\t\\n"\\'@><=;|&(:'
      _flotilla 2>/dev/null
      printf '%s\\n' "\${COMPREPLY[@]}"`)
    assert.is(stderr, '')
    return stdout.trim().split('\n')
  }
  assert.equal(await completed('flotilla jour'), ['journal'])
  assert.equal(await completed('flotilla journal --fo'), ['--follow'])
  assert.equal(await completed('flotilla logs --fo'), ['--follow'])
  assert.equal(await completed('flotilla get names'), ['namespaces'])
  assert.equal(await completed('flotilla get namespaces def'), ['default'])
  assert.equal(await completed('flotilla get namespace/def'), ['namespace/default'])
  assert.equal(await completed('flotilla get pods -n def'), ['default'])
  assert.equal(await completed('flotilla -n status logs --fo'), ['--follow'])
  assert.equal(await completed('flotilla completion z'), ['zsh'])
  assert.equal(await completed('flotilla apply -f /etc/hostn'), ['/etc/hostname'])
})

test('bash completes a name that contains a word-break character', async () => {
  const { stdout } = await shell(`
    flotilla() { [[ $1 == __complete ]] && echo web@1.service || "$NODE" "$FLOTILLA" "$@"; }
    source <(flotilla completion bash)
    COMP_LINE='flotilla status web@1' COMP_POINT=21 COMP_WORDBREAKS=' @:='
    _flotilla 2>/dev/null
    echo "\${COMPREPLY[@]}"`)
  assert.is(stdout, '1.service\n')
})

test('the completion scripts of all shells include every command', async () => {
  for (const name of ['bash', 'zsh', 'fish']) {
    const { stdout } = await runProcess([process.execPath, BUNDLE, 'completion', name])
    for (const word of ['apply', 'journal', 'follow', 'machine']) assert.match(stdout, word, `${name}: ${word}`)
    assert.not.match(stdout, /__complete[^-]*hidden/)
  }
})

test('printing a completion script into a closed pipe is silent', async () => {
  const { stderr } = await runProcess(['sh', '-c', '"$0" "$1" completion bash | true', process.execPath, BUNDLE])
  assert.is(stderr, '')
})

test.run()
