/** An esbuild plugin that the builds of the program and of the tests share. */

const DBUS_EXPORTS = [
  `export { MessageType } from './lib/constants.js'`,
  `export { Message } from './lib/message-type.js'`,
  `export { Variant } from './lib/variant.js'`,
].join('\n')

const METRICS_EXPORTS = ['Counter', 'Gauge', 'Histogram', 'Registry']
  .map((name) => `export { default as ${name} } from './lib/${name.toLowerCase()}.js'`)
  .join('\n')

const omitted = (feature) => `() => { throw new Error('${feature} are not bundled; see omit-unused.mjs') }`

/**
 * Replacements for modules that would load unused code into every daemon. Importing a name that a replaced index omits
 * fails test/integration/program/first-use.test.ts.
 */
const REPLACED = [
  // Only needed to build images: gRPC and protobuf.
  [/dockerode\/lib\/(?:session|buildkit)\.js$/, 'module.exports = null'],
  // Only kubeconfig handling is used, not the generated REST client and its models.
  [/client-node\/dist\/index\.js$/, `export * from './config.js'; export * from './gen/http/http.js'`],
  [/client-node\/dist\/gen\/index\.js$/, `export * from './configuration.js'; export * from './servers.js'`],
  // Messages are in English, which zod imports directly.
  [/zod\/v4\/locales\/index\.js$/, 'export {}'],
  // Only the wire layer is used, not the proxies and their XML parser.
  [/dbus-next\/index\.js$/, DBUS_EXPORTS],
  // The default metrics, which load OpenTelemetry, are not used.
  [/prom-client\/index\.js$/, METRICS_EXPORTS],
  // No route has a Fastify schema, and nothing calls `inject`.
  [/@fastify\/(?:ajv|fast-json-stringify)-compiler\/index\.js$/, `module.exports = () => ${omitted('route schemas')}`],
  [/light-my-request\/index\.js$/, `module.exports = ${omitted('injected requests')}`],
]

/** The web APIs, mocks, caches and interceptors that undici's index loads. Only `fetch` is used, and rarely. */
const UNDICI_EXTRAS = /^\.\/lib\/(?:web|mock|cache|interceptor)\//

/** Replaces each of those modules, so their other exports are undefined. The index instantiates `CacheStorage`. */
const UNDICI_STUB = [
  'exports.CacheStorage = class {}',
  `exports.fetch = async (...args) => (await import('undici/lib/web/fetch/index.js')).default.fetch(...args)`,
].join('\n')

function omitUndiciExtras({ onResolve, onLoad }) {
  const namespace = 'undici'
  onResolve({ filter: UNDICI_EXTRAS }, ({ importer, resolveDir }) =>
    importer.endsWith('/undici/index.js') ? { namespace, path: 'extras', pluginData: { resolveDir } } : undefined,
  )
  onLoad({ namespace, filter: /^extras$/ }, ({ pluginData }) => ({ contents: UNDICI_STUB, ...pluginData }))
}

/**
 * Importing a built-in module evaluates all its getters, and since Node.js 22 those of `http` load a second undici.
 * `require` leaves them alone.
 */
function omitBuiltinUndici({ onResolve, onLoad }) {
  const namespace = 'required'
  onResolve({ filter: /^(?:node:)?http$/ }, ({ kind }) =>
    kind === 'import-statement' ? { namespace, path: 'http' } : undefined,
  )
  onLoad({ namespace, filter: /^http$/ }, () => ({ contents: `module.exports = require('node:http')` }))
}

/** undici's HTTP/2 client would load node:http2. */
function deferUndiciHttp2({ onResolve, onLoad }) {
  const namespace = 'deferred'
  const path = './client-h2.js'
  onResolve({ filter: /^\.\/client-h2\.js$/, namespace: 'file' }, ({ resolveDir }) => ({
    namespace,
    path,
    pluginData: { resolveDir },
  }))
  onLoad({ namespace, filter: /./ }, ({ pluginData }) => ({
    contents: `module.exports = (...args) => require('${path}')(...args)`,
    ...pluginData,
  }))
}

export const omitUnused = {
  name: 'omit unused',
  setup: (build) => {
    for (const [filter, contents] of REPLACED) build.onLoad({ filter }, () => ({ contents }))
    omitUndiciExtras(build)
    omitBuiltinUndici(build)
    deferUndiciHttp2(build)
  },
}
