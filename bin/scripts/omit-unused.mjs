/** An esbuild plugin that the builds of the program and of the tests share. */

const DBUS_EXPORTS = [
  `export { MessageType } from './lib/constants.js'`,
  `export { Message } from './lib/message-type.js'`,
  `export { Variant } from './lib/variant.js'`,
].join('\n')

/**
 * Replacements for modules that would load unused code into every daemon. Importing a name that a replaced index omits
 * fails the build.
 */
const REPLACED = [
  // Only needed to build images: gRPC and protobuf.
  [/dockerode\/lib\/(?:session|buildkit)\.js$/, 'module.exports = null'],
  // Only kubeconfig handling is used, not the generated REST client and its models.
  [/client-node\/dist\/index\.js$/, `export * from './config.js'; export * from './gen/http/http.js'`],
  [/client-node\/dist\/gen\/index\.js$/, `export * from './configuration.js'; export * from './servers.js'`],
  // Only the wire layer is used, not the proxies and their XML parser.
  [/dbus-next\/index\.js$/, DBUS_EXPORTS],
]

/** The web APIs, mocks, caches and interceptors that undici's index loads. Only `fetch` is used, and rarely. */
const UNDICI_EXTRAS = /^\.\/lib\/(?:web|mock|cache|interceptor)\//

/** Replaces each of those modules, so their other exports are undefined. The index instantiates `CacheStorage`. */
const UNDICI_STUB = [
  'exports.CacheStorage = class {}',
  `exports.fetch = (...args) => require('./lib/web/fetch').fetch(...args)`,
].join('\n')

function omitUndiciExtras({ onResolve, onLoad }) {
  const namespace = 'undici'
  onResolve({ filter: UNDICI_EXTRAS }, ({ importer, resolveDir }) =>
    importer.endsWith('/undici/index.js') ? { namespace, path: 'extras', pluginData: { resolveDir } } : undefined,
  )
  onLoad({ namespace, filter: /^extras$/ }, ({ pluginData }) => ({ contents: UNDICI_STUB, ...pluginData }))
}

export const omitUnused = {
  name: 'omit unused',
  setup: (build) => {
    for (const [filter, contents] of REPLACED) build.onLoad({ filter }, () => ({ contents }))
    omitUndiciExtras(build)
  },
}
