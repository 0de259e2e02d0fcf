/** Valid names of release channels. In its own file so that the CLI can check one without loading the schemas. */
export const CHANNEL_NAME = /^[A-Za-z0-9][A-Za-z0-9.-]{0,62}$/
