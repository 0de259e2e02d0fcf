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

export const omitUnused = {
  name: 'omit unused',
  setup: ({ onLoad }) => {
    for (const [filter, contents] of REPLACED) onLoad({ filter }, () => ({ contents }))
  },
}
