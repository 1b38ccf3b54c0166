/** The reason for routine aborts. Without one, each abort builds a DOMException with a stack trace. */
export const ended = new Error('the transfer has ended')
