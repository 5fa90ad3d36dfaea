package event

// HeaderCloudEventsID is the id of a CloudEvent in binary mode. With the format cloudevents, its value is the Nats-Msg-Id,
// encoded by AppendAttribute.
const HeaderCloudEventsID = "ce-id"

// AppendAttribute appends v to dst, encoded as the header value of a CloudEvents attribute: space, '"', '%' and all bytes outside
// printable ASCII are percent-encoded. DecodeHeaderValue reverses this.
func AppendAttribute(dst, v []byte) []byte {
	const digits = "0123456789ABCDEF"
	for _, b := range v {
		if b <= ' ' || b > '~' || b == '"' || b == '%' {
			dst = append(dst, '%', digits[b>>4], digits[b&15])
		} else {
			dst = append(dst, b)
		}
	}
	return dst
}
