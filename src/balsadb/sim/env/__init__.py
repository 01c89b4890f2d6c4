"""What a simulated machine provides: time, network, disk and event loop."""
