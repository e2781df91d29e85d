"""What a primary does for its replicas besides the stream. Read ``primary.py`` first."""
