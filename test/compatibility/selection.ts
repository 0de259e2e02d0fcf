/** Selects a release's integration tests of commands. Pure. */
import { posix } from 'node:path'
import { pathMatches } from '../runner/groups.ts'
import { listImports, type TestSources } from './imports.ts'

/** Such a test is about the console, and runs the release's own. */
const OPENS_BROWSER = /\bopenBrowser\(/
/** Such a test installs the release's own source, and this checkout has the same test for its source. */
const INSTALLS_SOURCE = /\bgit\+file:/
/** The functions that run a command, in the test's process or from the build. */
const RUNS_COMMAND = /\b(?:runCommand|startCommand|flotilla|startFlotilla)\(/
/** A test that imports the internals of a daemon is about that daemon, and runs a command only in passing. */
const DAEMON_MODULE = /^(?:api-server|controllers|node-agent)\//

/** As in the runner, a filter also selects the files that a whole run leaves out. */
export function selectCommandTests(sources: TestSources, filters: readonly string[]): string[] {
  const integrationTests = [...sources.keys()].filter(isIntegrationTest)
  return integrationTests.filter((path) => {
    const text = readWithHelpers(path, sources)
    const isCliTest = path.includes('/cli/')
    if (!isCliTest && !RUNS_COMMAND.test(text)) return false
    if (filters.length > 0) return filters.some((filter) => pathMatches(path, filter))
    if (OPENS_BROWSER.test(text) || INSTALLS_SOURCE.test(text)) return false
    return isCliTest || !listImports(path, sources).some((each) => DAEMON_MODULE.test(each))
  })
}

function isIntegrationTest(path: string): boolean {
  return /^test\/integration\//.test(path) && path.endsWith('.test.ts')
}

/** The text of a test, followed by that of the modules that it imports from its own directory. */
function readWithHelpers(path: string, sources: TestSources): string {
  const helpers = listImports(path, sources).filter((each) => posix.dirname(each) === posix.dirname(path))
  return [path, ...helpers].map((each) => sources.get(each)).join('\n')
}
