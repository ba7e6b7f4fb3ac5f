package cli

// grpcAddress applies --grpc-listen.
func (f *serverFlags) grpcAddress(o *serverOptions) error {
	switch f.grpcListen {
	case "":
	case "off":
		o.broker.Config.GRPCPort = -1
	default:
		if _, _, err := splitAddress(f.grpcListen); err != nil {
			return usagef("--grpc-listen %s: %v, or off", f.grpcListen, err)
		}
		o.broker.GRPCListen = f.grpcListen
	}
	return nil
}
