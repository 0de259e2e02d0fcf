/** Preloaded into the built program: appends a line to $USAGE_FILE for each module that it loads and each request. */
const { subscribe } = require('node:diagnostics_channel')
const { appendFileSync } = require('node:fs')

const record = (entry) => appendFileSync(process.env.USAGE_FILE, `${JSON.stringify(entry)}\n`)
subscribe('flotilla:module', ({ path, bytes }) => record({ module: path, bytes }))
process.on('exit', () => record({ builtins: process.moduleLoadList }))
subscribe('undici:request:create', ({ request }) => record({ request: `${request.method} ${request.path}` }))
