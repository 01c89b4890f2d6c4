"""For operator tools, which query one particular server without retries."""
